//! Tests operating system errors on a real file system. Each message names the cause and says how to fix the problem.

use std::io;
use std::path::Path;
use std::sync::Arc;

use zebu_store::{RealDisk, Store, StoreError, StoreOptions};

fn error_of(data_dir: &Path) -> String {
    let opened = Store::open(Arc::new(RealDisk), StoreOptions::new(data_dir));
    opened.err().map(|error| error.to_string()).unwrap_or_default()
}

#[test]
fn data_directory_that_is_a_file_or_a_dangling_link_is_named_as_such() {
    let dir = tempfile::tempdir().unwrap();
    let (file, link) = (dir.path().join("file"), dir.path().join("link"));
    std::fs::write(&file, "text").unwrap();
    std::os::unix::fs::symlink(dir.path().join("missing"), &link).unwrap();
    for path in [file.clone(), file.join("below"), link.clone(), link.join("below")] {
        let error = error_of(&path);
        assert!(error.contains("correct the path and start again"), "{error}");
        assert!(error.contains(&path.display().to_string()), "{error}");
    }
}

/// A snapshot that the server lacks permission to read may well be intact, so the error message must not suggest
/// removing or replacing it.
#[test]
fn snapshot_without_read_permission_needs_only_the_permission() {
    let newest = StoreError::Io {
        action: "open",
        path: "/data/version-2/snapshot.5".into(),
        source: Arc::new(io::ErrorKind::PermissionDenied.into()),
    };
    let error = StoreError::NoUsableSnapshot {
        tried: 1,
        newest: Box::new(newest),
    };
    assert_eq!(
        error.to_string(),
        "none of the 1 snapshots can be loaded; error in the newest: cannot open /data/version-2/snapshot.5: permission \
         denied. Grant this process's user access to the file and start again"
    );
}
