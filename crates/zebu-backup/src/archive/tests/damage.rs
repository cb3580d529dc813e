use std::fs;

use super::*;
use crate::past::Source;

/// Two spans, with a thinned-out snapshot, and with epochs that begin inside a log file, with one, and with a part.
/// A file that ends with its epoch ends with a node; the loss of only a session there has a test of its own.
fn varied(dir: &Path, has_digests: bool) -> Script {
    let mut script = Script::in_folder(dir);
    script.has_digests = has_digests;
    script.snapshot().write(4).commit().writer.end_log_file();
    script
        .elect()
        .write(2)
        .elect()
        .write(3)
        .snapshot()
        .elect()
        .write(3)
        .snapshot();
    script.write(2).commit().miss(0);
    script
        .snapshot()
        .write(2)
        .snapshot()
        .write(2)
        .commit()
        .writer
        .end_log_file();
    script.elect().write(2).commit().writer.thin_out(1).unwrap();
    script
}

/// Checks that a moment is restored exactly, or refused with a last good moment that is. Returns the restored zxid.
#[track_caller]
fn check(script: &Script, source: &Source, moment: Moment, asked: Zxid, case: &str) -> Option<Zxid> {
    let zxid = match source.load(moment) {
        Ok(Loaded { doubt: Some(_), .. }) if !source.knows_its_end() => return None,
        Ok(loaded) => {
            assert!(loaded.doubt.is_none(), "{case}");
            assert_eq!(state(&loaded.tree), script.states[&asked], "{case}: {moment:?}");
            return Some(asked);
        }
        Err(error) => error.last_good()?,
    };
    let loaded = source.load(Moment::Zxid(zxid)).unwrap();
    assert!(zxid <= asked && loaded.doubt.is_none(), "{case}: {zxid} for {asked}");
    assert_eq!(state(&loaded.tree), script.states[&zxid], "{case}: {zxid} for {asked}");
    Some(zxid)
}

#[test]
fn restore_after_damage_to_any_file_is_exact_or_names_the_last_good_moment() {
    for seed in zebu_seeds::seeds(2) {
        let (dir, mut random) = (tempfile::tempdir().unwrap(), fastrand::Rng::with_seed(seed));
        let script = varied(dir.path(), seed % 2 == 0);
        let (target, newest) = (Target::Folder(dir.path().into()), script.tree.last_zxid());
        for path in files_below(dir.path())
            .into_iter()
            .filter(|path| !path.ends_with("writer.lock"))
        {
            let whole = fs::read(&path).unwrap();
            // The line break at the end of the manifest means nothing.
            let len = whole.len() - usize::from(path.ends_with("manifest.json"));
            let mut damages = vec![None, Some(Vec::new()), Some(whole[..len - 1].to_vec())];
            for _ in 0..3 {
                let mut changed = whole.clone();
                changed[random.usize(..len)] ^= 1 << random.u8(..8);
                damages.extend([Some(changed), Some(whole[..random.usize(..len)].to_vec())]);
            }
            // A log that ends with a whole record looks complete.
            let last_record = whole[..len - 1].iter().rposition(|byte| *byte == b'B');
            damages.extend(last_record.map(|end| Some(whole[..=end].to_vec())));
            for (number, damaged) in damages.into_iter().enumerate() {
                damaged
                    .map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes))
                    .unwrap();
                let case = format!("seed {seed}, {path:?}, damage {number}");
                let source = Source::of_backup(&target).unwrap();
                let best = check(&script, &source, Moment::Latest, newest, &case).expect(&case);
                let is_needed =
                    path.to_string_lossy().contains("part-00000005") && path.extension() != Some("snappy".as_ref());
                assert!(best == newest || is_needed, "{case}: only {best}");
                let findings = Archive::open(&target)
                    .ok()
                    .map(|archive| examine(&archive, Depth::Contents));
                assert!(
                    findings.as_ref().is_none_or(|findings| findings.damage.len() == 1),
                    "{case}"
                );
                let spans = findings.map(|findings| findings.spans).unwrap_or_default();
                assert!(spans.last().is_none_or(|span| span.last.zxid == best), "{case}");
                for (second, &zxid) in (0..).zip(script.states.keys()) {
                    let restored = check(&script, &source, Moment::Zxid(zxid), zxid, &case);
                    let is_offered = spans
                        .iter()
                        .any(|span| (span.first.zxid..=span.last.zxid).contains(&zxid));
                    assert!(!is_offered || restored == Some(zxid), "{case}: {zxid}");
                    // The moment that is named is the last good one, not just any.
                    let ends = spans.iter().filter(|span| span.first.zxid <= zxid);
                    let last_good = ends.map(|span| span.last.zxid.min(zxid)).max();
                    assert!(
                        spans.is_empty() || restored == last_good,
                        "{case}: {restored:?} for {zxid}"
                    );
                    check(&script, &source, Moment::Time(WallMillis(second * 1000)), zxid, &case);
                }
                for time_ms in spans.iter().flat_map(|span| [span.first.time_ms, span.until_ms]) {
                    assert!(
                        source.load(Moment::Time(WallMillis(time_ms))).is_ok(),
                        "{case}: {time_ms}"
                    );
                }
                fs::write(&path, &whole).unwrap();
            }
        }
    }
}

#[test]
fn lost_session_at_the_end_of_an_epoch_costs_no_node() {
    let dir = tempfile::tempdir().unwrap();
    let mut script = Script::in_folder(dir.path());
    script.snapshot().write(3).commit().writer.end_log_file();
    script.elect().write(2).commit();
    let log = files_below(dir.path())
        .into_iter()
        .find(|path| path.ends_with("log.1"))
        .unwrap();
    let whole = fs::read(&log).unwrap();
    fs::write(&log, &whole[..whole.len() - 1]).unwrap();
    assert_eq!(script.load(Moment::Latest).unwrap().tree.digest(), script.tree.digest());
    assert_eq!(
        script.load(Moment::Zxid(Zxid(3))).err().unwrap().last_good(),
        Some(Zxid(2))
    );
    assert_eq!(examine(&script.writer.archive(), Depth::Contents).damage.len(), 1);
}

#[test]
fn list_offers_what_is_left_of_a_log_that_was_cut_short() {
    let dir = tempfile::tempdir().unwrap();
    let mut script = Script::in_folder(dir.path());
    script.snapshot().write(5).commit();
    let log = files_below(dir.path())
        .into_iter()
        .find(|path| path.ends_with("log.1"))
        .unwrap();
    let whole = fs::read(&log).unwrap();
    fs::write(&log, &whole[..whole.len() - 10]).unwrap();
    let findings = examine(&script.writer.archive(), Depth::Lengths);
    assert_eq!((findings.spans[0].last.zxid, findings.damage.len()), (Zxid(4), 1));
    let error = script.load(Moment::Latest).err().unwrap();
    assert!(error.to_string().ends_with("--zxid 0x4"), "{error}");
}

#[test]
fn older_copy_of_the_manifest_does_not_pass_for_the_end_of_the_backup() {
    let dir = tempfile::tempdir().unwrap();
    let mut script = Script::in_folder(dir.path());
    script.snapshot().write(1).commit();
    let old = fs::read(dir.path().join("manifest.json")).unwrap();
    script.snapshot().write(1).snapshot().write(1).commit();
    fs::write(dir.path().join("manifest.json"), old).unwrap();
    let source = Source::of_backup(&Target::Folder(dir.path().into())).unwrap();
    assert_eq!(source.load(Moment::Latest).err().unwrap().last_good(), Some(Zxid(3)));
}

#[test]
fn changed_number_of_the_format_is_damage_and_a_later_format_is_not() {
    let dir = tempfile::tempdir().unwrap();
    Script::in_folder(dir.path()).snapshot();
    let path = dir.path().join("manifest.json");
    let whole = fs::read_to_string(&path).unwrap();
    for (old, new, is_damage) in [
        ("\"format\":2}\n", "\"format\":3}\n", true),
        ("\"format\":2", "\"format\":3", false),
    ] {
        fs::write(&path, whole.replace(old, new)).unwrap();
        let error = Archive::open(&Target::Folder(dir.path().into())).err().unwrap();
        assert_eq!(error.is_damage(), is_damage, "{error}");
    }
}

#[test]
fn writer_notices_each_vanished_file_and_a_new_part_is_sound() {
    for lost in ["snapshot.0.snappy", "log.1", ""] {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("backup");
        let mut script = Script::in_folder(&root);
        script.snapshot().write(2).commit().writer.end_log_file();
        script.writer.check_newest_part().unwrap();
        match files_below(&root)
            .iter()
            .find(|path| !lost.is_empty() && path.ends_with(lost))
        {
            Some(path) => fs::remove_file(path).unwrap(),
            None => fs::remove_dir_all(&root).unwrap(),
        }
        script.write(2).commit();
        assert_eq!(script.writer.has_missed_file(), lost.is_empty());
        assert!(script.writer.check_newest_part().unwrap_err().is_damage(), "{lost}");
        script.snapshot().write(1).commit().check_from(Zxid(4));
        script.writer.check_newest_part().unwrap();
    }
}

#[test]
fn writer_waits_for_a_volume_that_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let (root, away) = (dir.path().join("backup"), dir.path().join("away"));
    let mut script = Script::in_folder(&root);
    script.snapshot().write(2).commit().writer.pretend_other_device();
    fs::rename(&root, &away).unwrap();
    let error = script.write(1).writer.commit().unwrap_err();
    assert!(
        error.to_string().contains("mount it again") && !root.exists(),
        "{error}"
    );
    fs::rename(&away, &root).unwrap();
    script.commit().check_from(Zxid::ZERO);
}
