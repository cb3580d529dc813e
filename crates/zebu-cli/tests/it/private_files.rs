//! Tests that other users of the machine get nothing from the folders and the audit log that a server creates.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use crate::serving::Serving;

#[test]
fn new_folders_and_the_audit_log_lose_only_the_bits_for_others() {
    for (umask, folder, file) in [("022", 0o750, 0o640), ("000", 0o770, 0o660), ("077", 0o700, 0o600)] {
        let dir = tempfile::tempdir().unwrap();
        let existing = dir.path().join("existing");
        fs::create_dir(&existing).unwrap();
        fs::set_permissions(&existing, Permissions::from_mode(0o755)).unwrap();
        let mut command = Command::new("sh");
        command.current_dir(dir.path());
        command.args([
            "-c",
            &format!("umask {umask}; exec \"$@\""),
            "-",
            env!("CARGO_BIN_EXE_zebu"),
            "serve",
        ]);
        let settings = [
            "-DdataDir=data",
            "-DdataLogDir=existing",
            "-Daudit.enable=true",
            "-Dauditlog.file=logs/audit",
        ];
        let _server = Serving::start_with(command, &settings);
        for (path, expected) in [
            ("data", folder),
            ("data/version-2", folder),
            ("existing", 0o755),
            ("existing/version-2", folder),
            ("logs", folder),
            ("logs/audit", file),
        ] {
            let mode = fs::metadata(dir.path().join(path)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, expected, "{path} under the umask {umask}");
        }
    }
}
