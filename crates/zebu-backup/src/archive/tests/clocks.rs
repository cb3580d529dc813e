use super::*;

const HOUR: i64 = 3_600_000;

fn zxid_at(script: &Script, time_ms: i64) -> Result<i64, String> {
    let loaded = script.load(Moment::Time(WallMillis(time_ms)));
    loaded
        .map(|loaded| loaded.tree.last_zxid().0)
        .map_err(|error| error.to_string())
}

#[test]
fn wrong_moment_of_the_leaders_clock_moves_no_time() {
    for (ahead_ms, is_last_of_part) in [(HOUR, false), (HOUR, true), (-HOUR, false), (-HOUR, true)] {
        let dir = tempfile::tempdir().unwrap();
        let mut script = Script::in_folder(dir.path());
        script
            .snapshot()
            .write(2)
            .write_with_clock(ahead_ms)
            .writer
            .note_leap(ahead_ms);
        if is_last_of_part {
            script.snapshot();
        }
        script.write(2).snapshot().write(2).commit();
        for second in 1..7 {
            assert_eq!(
                zxid_at(&script, second * 1000 + 500),
                Ok(second),
                "{ahead_ms} {is_last_of_part}"
            );
        }
        assert!(zxid_at(&script, HOUR / 2).is_err());
    }
}

#[test]
fn time_that_no_clock_decides_is_refused_with_its_meanings() {
    let dir = tempfile::tempdir().unwrap();
    let mut script = Script::in_folder(dir.path());
    script.snapshot().write(2).write_with_clock(HOUR).write(2).commit();
    assert_eq!(zxid_at(&script, 4500), Ok(4));
    let error = zxid_at(&script, 3500).unwrap_err();
    assert!(error.ends_with("--zxid 0x2 or --zxid 0x3"), "{error}");
}

#[test]
fn wrong_moment_of_the_backups_clock_moves_no_time_and_extends_no_backup() {
    for ahead_ms in [HOUR, -HOUR] {
        let dir = tempfile::tempdir().unwrap();
        let mut script = Script::in_folder(dir.path());
        script.snapshot().write(2).writer.confirm(2000 + ahead_ms);
        script.now_ms += ahead_ms;
        script.snapshot().now_ms -= ahead_ms;
        script.write(2).snapshot().write(2).commit();
        for second in 1..6 {
            assert_eq!(zxid_at(&script, second * 1000 + 500), Ok(second), "{ahead_ms}");
        }
        assert!(zxid_at(&script, HOUR / 2).unwrap_err().contains("ends before"));
    }
}
