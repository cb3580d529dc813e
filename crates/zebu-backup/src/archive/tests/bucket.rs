//! What the reader and the writer do with the answers of a bucket, whatever carries them.

use std::fs::File;
use std::io::Write as _;
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Mutex, MutexGuard};

use super::*;
use crate::archive::ArchiveError;
use crate::archive::objects::{Entry, Stored, Version};
use crate::past::{Listed, Query, Source};

#[derive(Default)]
pub(super) struct Bucket(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    objects: BTreeMap<String, Vec<u8>>,
    downloads: Vec<String>,
    /// How many downloads were begun by the thread of the test, which waits for each.
    waits: usize,
    unreadable: Option<&'static str>,
    /// Uploads fail while the objects have this many bytes.
    full_at: Option<usize>,
    refuses_downloads: bool,
}

impl Bucket {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap()
    }
}

impl Contents {
    fn bytes(&self) -> usize {
        self.objects.values().map(Vec::len).sum()
    }

    fn version(&self, key: &str) -> Version {
        let tag = |bytes: &Vec<u8>| Version::Tag(crc32fast::hash(bytes).to_string());
        self.objects.get(key).map_or(Version::Absent, tag)
    }
}

fn refusal(key: &str) -> ArchiveError {
    ArchiveError::Store {
        action: "use",
        place: key.to_owned(),
        why: "refused".to_owned(),
        is_transient: false,
        lacks_rights: false,
    }
}

impl Objects for Bucket {
    fn read(&self, key: &str) -> Result<Option<Stored>, ArchiveError> {
        let contents = self.contents();
        let version = contents.version(key);
        Ok(contents
            .objects
            .get(key)
            .cloned()
            .map(|bytes| Stored { bytes, version }))
    }

    fn copy(&self, key: &str, mut to: &File, _: &dyn Fn(u64)) -> Result<(), ArchiveError> {
        let mut contents = self.contents();
        assert_eq!(to.metadata().unwrap().nlink(), 0, "a kill would leave the copy behind");
        if contents.refuses_downloads || contents.unreadable.is_some_and(|name| key.ends_with(name)) {
            return Err(refusal(key));
        }
        contents.waits += usize::from(std::thread::current().name().is_some());
        contents.downloads.push(key.to_owned());
        to.write_all(&contents.objects[key]).map_err(ArchiveError::Temporary)
    }

    fn write(&self, key: &str, bytes: &[u8], expected: &Version) -> Result<Option<Version>, ArchiveError> {
        let mut contents = self.contents();
        if contents.full_at.is_some_and(|limit| contents.bytes() >= limit) {
            return Err(refusal(key));
        }
        if *expected != Version::Any && *expected != contents.version(key) {
            return Ok(None);
        }
        contents.objects.insert(key.to_owned(), bytes.to_vec());
        Ok(Some(contents.version(key)))
    }

    fn write_pieces(&self, key: &str, pieces: &mut dyn Iterator<Item = Vec<u8>>) -> Result<(), ArchiveError> {
        self.write(key, &Vec::from_iter(pieces.flatten()), &Version::Any)
            .map(drop)
    }

    fn top(&self) -> Result<Vec<String>, ArchiveError> {
        let top = |key: &String| key.split('/').next().map(str::to_owned);
        Ok(self.contents().objects.keys().filter_map(top).collect())
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>, ArchiveError> {
        let contents = self.contents();
        let entries = contents.objects.iter().map(|(key, bytes)| Entry {
            key: key.clone(),
            bytes: bytes.len() as u64,
        });
        Ok(entries.filter(|entry| entry.key.starts_with(folder)).collect())
    }

    fn remove(&self, key: &str) -> Result<(), ArchiveError> {
        self.contents().objects.remove(key);
        Ok(())
    }

    fn remove_folder(&self, folder: &str) -> Result<(), ArchiveError> {
        self.contents().objects.retain(|key, _| !key.starts_with(folder));
        Ok(())
    }
}

fn three_parts() -> (Arc<Bucket>, Script) {
    let bucket = Arc::<Bucket>::default();
    let mut script = Script::in_bucket(bucket.clone(), i64::MIN);
    for _ in 0..3 {
        script.snapshot().write(3).commit();
    }
    (bucket, script)
}

#[test]
fn history_downloads_each_log_once_and_no_snapshot() {
    let (bucket, mut script) = three_parts();
    script.writer.thin_out(1).unwrap();
    let query = Query {
        path: "/".into(),
        has_descendants: true,
        times: WallMillis(i64::MIN)..=WallMillis(i64::MAX),
    };
    let mut changes = 0;
    let _ = Source::of_archive(script.writer.archive()).history(&query, |listed| {
        assert!(!matches!(listed, Listed::Warning(_)), "{listed:?}");
        changes += usize::from(matches!(listed, Listed::Change(_)));
        ControlFlow::<()>::Continue(())
    });
    let downloads = std::mem::take(&mut bucket.contents().downloads);
    assert!(
        changes == 6 && downloads.len() == 3 && downloads.iter().all(|key| key.contains("/log.")),
        "{downloads:?}"
    );
}

#[test]
fn restore_downloads_one_snapshot_and_its_log_into_files_without_a_name() {
    let (bucket, script) = three_parts();
    assert_eq!(
        script.load(Moment::Time(WallMillis(5500))).unwrap().tree.last_zxid(),
        Zxid(5)
    );
    let downloads = std::mem::take(&mut bucket.contents().downloads);
    assert_eq!(downloads.iter().filter(|key| key.contains("/snapshot.")).count(), 1);
    assert_eq!(
        BTreeMap::from_iter(downloads.iter().zip(0..)).len(),
        downloads.len(),
        "{downloads:?}"
    );
}

#[test]
fn logs_are_downloaded_together_and_fail_only_when_they_are_read() {
    let bucket = Arc::<Bucket>::default();
    let mut script = Script::in_bucket(bucket.clone(), i64::MIN);
    script.snapshot();
    for _ in 0..20 {
        script.write(1).commit().writer.end_log_file();
    }
    assert_eq!(script.load(Moment::Latest).unwrap().tree.last_zxid(), Zxid(20));
    let downloads = bucket.contents().downloads.len();
    assert_eq!((downloads, bucket.contents().waits), (1 + 20, 1 + 3));

    bucket.contents().unreadable = Some("/log.3");
    let archive = script.writer.archive();
    let files = archive
        .files(&archive.parts()[0], archive.disk(Arc::new(|_| ())))
        .unwrap();
    let opened = [0, 1, 2, 3].map(|index| files.disk.open(&files.logs[index].path).is_ok());
    assert_eq!(opened, [true, true, false, true]);
}

#[test]
fn backup_that_cannot_be_read_is_not_called_damaged() {
    let (bucket, script) = three_parts();
    bucket.contents().refuses_downloads = true;
    let verified = verify::examine(&script.writer.archive(), Depth::Contents, |_| (), |_| ());
    for error in [verified.unwrap_err(), script.load(Moment::Latest).err().unwrap()] {
        assert!(
            !error.to_string().contains("damage") && error.last_good().is_none(),
            "{error}"
        );
    }
}

#[test]
fn keeping_less_frees_a_bucket_that_accepts_no_upload() {
    let (bucket, Script { writer, mut tree, .. }) = three_parts();
    drop(writer);
    let bytes = bucket.contents().bytes();
    bucket.contents().full_at = Some(bytes);
    let mut script = Script::in_bucket(bucket, 7000);
    script.writer.commit().unwrap_err();
    assert!(script.writer.expire(7000).unwrap());
    script.writer.begin_part(&mut tree, 9000, &|_| ()).unwrap();
    let findings = examine(&script.commit().writer.archive(), Depth::Contents);
    assert_eq!((findings.sound.len(), findings.damage.len()), (2, 0));
}

#[test]
fn objects_that_vanish_under_the_writer_are_written_again() {
    let (bucket, mut script) = three_parts();
    for name in ["log.7", "manifest.json"] {
        bucket.contents().objects.retain(|key, _| !key.ends_with(name));
        assert!(script.write(1).writer.commit().unwrap_err().is_transient());
        script.commit().check_from(Zxid::ZERO);
    }
}

#[test]
fn lost_lease_ends_a_writer_only_if_another_has_written() {
    let (bucket, mut script) = three_parts();
    script.writer.lose_lease();
    script.write(1).commit().writer.lose_lease();
    Script::in_bucket(bucket, i64::MIN).commit();
    assert!(matches!(script.writer.commit(), Err(ArchiveError::TakenOver(_))));
}
