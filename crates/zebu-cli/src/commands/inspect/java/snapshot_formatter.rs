//! `zkSnapShotToolkit.sh`: prints the nodes in a snapshot.
//!
//! Source: `org.apache.zookeeper.server.SnapshotFormatter.main`, `ZKUtil.validateFileInput`.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use super::INVALID_INVOCATION;
use crate::commands::inspect::{Inspect, InspectError};

const USAGE: &str = "usage: zkSnapShotToolkit.sh [-d | -json] FILE
  -d     also print the data of the nodes, in Base64
  -json  print only the sizes of the nodes, as JSON for the program ncdu";

/// Runs the tool. Parses the options itself, because the argument parser does not support long options with a single
/// dash.
pub(super) fn run(words: &[OsString], out: &mut dyn Write) -> Result<u8, InspectError> {
    let is_option = |word: &&OsString| ["-d", "--data", "-json", "--json"].iter().any(|option| *word == option);
    let options: Vec<_> = words.iter().take_while(is_option).collect();
    let has = |short: &str, long: &str| options.iter().any(|option| *option == short || *option == long);
    let (data, json) = (has("-d", "--data"), has("-json", "--json"));
    let problem = match &words[options.len()..] {
        [file] if file != "-h" && file != "--help" => match problem(Path::new(file)) {
            None if !(data && json) => {
                let (no_file, java) = (None, Vec::new());
                let inspect = Inspect {
                    file: no_file,
                    data,
                    json,
                    java,
                };
                return inspect.print(Path::new(file), out).map(|()| 0);
            }
            None => "-d and -json are mutually exclusive".to_owned(),
            Some(problem) => problem,
        },
        _ => USAGE.to_owned(),
    };
    // Ignore any error from printing the message, because the exit code also reports the failure.
    let _ = writeln!(io::stderr(), "{problem}");
    Ok(INVALID_INVOCATION)
}

/// Returns why a file cannot be read, using Java ZooKeeper's wording.
fn problem(path: &Path) -> Option<String> {
    let absolute = std::path::absolute(path);
    let name = absolute.as_deref().unwrap_or(path).display();
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            Some(format!("Read permission is denied on the file '{name}'"))
        }
        Err(_) => Some(format!("File '{name}' does not exist.")),
        Ok(_) if path.is_dir() => Some(format!("'{name}' is a directory. it must be a file.")),
        Ok(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::inspect::java;
    use crate::commands::inspect::testing::snapshot_with;

    #[test]
    fn unusable_files_and_options_have_the_exit_codes_of_java_zookeeper() {
        let (dir, path) = snapshot_with(&[("", b"x")]);
        let run = |words: &[&str]| {
            let words: Vec<_> = ["SnapshotFormatter"].iter().chain(words).map(Into::into).collect();
            let mut out = Vec::new();
            let code = java::run(&words, &mut io::empty(), &mut out);
            code.map(|code| (code, String::from_utf8(out).unwrap()))
        };
        let (file, directory) = (path.to_str().unwrap(), dir.path().to_str().unwrap());
        for (options, expected) in [
            (&[][..], "dataLength = 1"),
            (&["-d"], "data = eA=="),
            (&["-json"], "\"asize\":1"),
        ] {
            let (code, text) = run(&[options, &[file]].concat()).unwrap();
            assert!(code == 0 && text.contains(expected), "{options:?}: {text}");
        }
        for words in [
            &[][..],
            &["-d"],
            &["-d", "-json", file],
            &[file, file],
            &["/no/such"],
            &[directory],
        ] {
            assert_eq!(run(words).unwrap(), (INVALID_INVOCATION, String::new()), "{words:?}");
        }
        let missing = problem(Path::new("/no/such")).unwrap();
        assert_eq!(missing, "File '/no/such' does not exist.");
        let text = problem(dir.path()).unwrap();
        assert_eq!(text, format!("'{directory}' is a directory. it must be a file."));

        std::fs::write(&path, b"ZKSN").unwrap();
        assert!(run(&[file]).is_err());
    }
}
