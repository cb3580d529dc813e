use std::collections::BTreeSet;
use std::time::Duration;

use super::*;
use crate::archive::Part;
use crate::save::thinning;

const HOUR: i64 = 3_600_000;
const WEEK: Duration = Duration::from_hours(7 * 24);

#[test]
#[ignore = "long form: writes 200 snapshots"]
fn week_of_hourly_snapshots_keeps_few_of_them_and_every_moment() {
    let mut script = Script::in_bucket(Arc::<bucket::Bucket>::default(), i64::MIN);
    for _ in 0..200 {
        script.snapshot().write(1).now_ms += HOUR - 1000;
        script.writer.confirm(script.now_ms);
        let keep_ms = script.now_ms - 168 * HOUR;
        script.commit().writer.expire(keep_ms).unwrap();
        if let Some(leading) = thinning::next(script.writer.parts(), Some(WEEK), &BTreeSet::new()) {
            script.writer.thin_out(leading.end).unwrap();
        }
    }
    let parts = script.writer.parts();
    let snapshots = parts.iter().filter(|part| part.has_snapshot()).count();
    assert!(
        snapshots <= 24 && (168..=168 + 24).contains(&parts.len()),
        "{snapshots} in {}",
        parts.len()
    );
    assert!(parts[parts.len() - 4..].iter().all(Part::has_snapshot));
    script.check_from(parts[0].first.zxid);
    let findings = examine(&script.writer.archive(), Depth::Contents);
    assert!(findings.damage.is_empty() && findings.spans.len() == 1);
}

#[test]
fn snapshot_after_a_gap_or_after_damage_stays() {
    let dir = tempfile::tempdir().unwrap();
    let mut script = Script::in_folder(dir.path());
    for number in 1..=9 {
        if number == 3 {
            script.miss(0);
        }
        script.snapshot().write(1).commit();
    }
    let (archive, mut spared) = (script.writer.archive(), BTreeSet::new());
    spared.insert(archive.parts()[1].name.clone());
    let leading = thinning::next(archive.parts(), None, &spared).unwrap();
    assert_eq!(leading, 3..4);
    thinning::check(&archive, leading.clone()).unwrap();
    for path in files_below(&dir.path().join(&archive.parts()[3].name)) {
        let whole = std::fs::read(&path).unwrap();
        std::fs::write(&path, [&whole[1..], b"?"].concat()).unwrap();
        assert!(thinning::check(&archive, leading.clone()).unwrap_err().is_damage());
        std::fs::write(&path, whole).unwrap();
    }
}

#[test]
fn part_that_ends_in_the_future_does_not_keep_later_ones() {
    let dir = tempfile::tempdir().unwrap();
    let mut script = Script::in_folder(dir.path());
    script.snapshot().write(1).writer.confirm(1000 * HOUR);
    script.miss(0);
    script.snapshot().write(1).snapshot().write(9).commit();
    script.writer.expire(5000).unwrap();
    assert_eq!(script.writer.parts().len(), 1);
}
