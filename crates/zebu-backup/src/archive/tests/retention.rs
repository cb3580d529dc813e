use std::collections::BTreeSet;
use std::fs;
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
        let whole = fs::read(&path).unwrap();
        fs::write(&path, [&whole[1..], b"?"].concat()).unwrap();
        assert!(thinning::check(&archive, leading.clone()).unwrap_err().is_damage());
        fs::write(&path, whole).unwrap();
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

impl Script {
    /// Continues the history with the next run of `zebu backup save`.
    fn reopen(self, dir: &Path, follows: bool, spares_singles: bool) -> Self {
        let Self {
            writer,
            has_digests,
            states,
            tree,
            next,
            now_ms,
        } = self;
        drop(writer);
        let mandate = Mandate {
            follows,
            spares_singles,
        };
        let writer = Writer::open(&Target::Folder(dir.into()), mandate, i64::MIN).unwrap();
        Self {
            writer,
            tree,
            has_digests,
            states,
            next,
            now_ms,
        }
    }
}

#[test]
fn without_a_retention_only_the_parts_of_a_continuous_backup_expire() {
    // Each bit says whether one of six runs follows the servers.
    for runs in 0..64 {
        let dir = tempfile::tempdir().unwrap();
        let (mut script, mut singles) = (Script::in_folder(dir.path()), Vec::new());
        for run in 0..6 {
            let follows = runs >> run & 1 == 1;
            script = script.reopen(dir.path(), follows, false);
            script.snapshot().write(2).commit();
            singles.extend((!follows).then(|| script.writer.parts()[run].clone()));
            // A run with `--keep` may have taken the snapshot of any part.
            if run == 3 {
                script.writer.thin_out(2).unwrap();
            }
        }
        script = script.reopen(dir.path(), true, true);
        script.snapshot().write(1).commit().writer.expire(i64::MAX).unwrap();
        let needs_second = runs & 0b110 == 0b010;
        assert_eq!(
            script.writer.parts().len(),
            singles.len() + 1 + usize::from(needs_second),
            "{runs:b}"
        );
        assert!(
            examine(&script.writer.archive(), Depth::Contents).damage.is_empty(),
            "{runs:b}"
        );
        for Part { last, .. } in singles {
            let loaded = script.load(Moment::Zxid(last.zxid)).unwrap();
            assert_eq!(state(&loaded.tree), script.states[&last.zxid], "{runs:b}");
        }
        script = script.reopen(dir.path(), true, false);
        script.writer.expire(i64::MAX).unwrap();
        assert_eq!(script.writer.parts().len(), 1);
    }
}

#[test]
fn parts_that_an_older_manifest_lacks_are_kept_and_reported_and_the_backup_goes_on() {
    for newer in 1..=3 {
        let dir = tempfile::tempdir().unwrap();
        let (manifest, mut script) = (dir.path().join("manifest.json"), Script::in_folder(dir.path()));
        script.snapshot().write(1).commit();
        let old = fs::read(&manifest).unwrap();
        (0..newer).for_each(|_| _ = script.snapshot().write(1).commit());
        let is_newer = |path: &PathBuf| {
            path.to_str()
                .is_some_and(|it| it.contains("/part-") && !it.contains("/part-00000001"))
        };
        let files = Vec::from_iter(files_below(dir.path()).into_iter().filter(is_newer));
        fs::write(&manifest, old).unwrap();
        let unfinished = dir.path().join("part-00000002-00000000/version-2");
        fs::create_dir_all(&unfinished).unwrap();
        for _ in 0..2 {
            script = script.reopen(dir.path(), true, false);
            script.snapshot().write(1).commit().writer.expire(i64::MAX).unwrap();
            let archive = Archive::open(&Target::Folder(dir.path().into())).unwrap();
            assert_eq!(
                (archive.parts().len(), archive.unlisted_parts().unwrap().len()),
                (1, newer)
            );
            assert!(files.iter().all(|file| file.exists()) && !unfinished.exists());
        }
    }
}
