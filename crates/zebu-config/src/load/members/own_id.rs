//! The setting `ownId`, which gives a server its id where no shell can write `myid`.

use std::io;

use zebu_proto::Sid;

use crate::model::server::Config;
use crate::sources::replace::replace;

impl Config {
    /// Writes the file `myid` if the id comes from `ownId` alone. The file ties the data to this server, and Java
    /// ZooKeeper needs it.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write_my_id(&self) -> io::Result<()> {
        let Some(sid) = self.server_id.filter(|_| self.lacks_my_id) else {
            return Ok(());
        };
        let path = self.data_dir.join("myid");
        replace(&path, format!("{sid}\n").as_bytes(), None)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
    }
}

/// Returns the id that the value of `ownId` stands for on `host`, or else what is allowed.
pub(super) fn evaluate(value: &str, host: &str) -> Result<Sid, String> {
    let number = |text: &str| {
        let allowed = |_| "a number, hostname, or hostname+NUMBER".to_owned();
        text.trim().parse::<u32>().map(i64::from).map_err(allowed)
    };
    let offset = match value.strip_prefix("hostname").map(str::trim) {
        None => return number(value).map(Sid),
        Some("") => 0,
        Some(rest) => number(rest.strip_prefix('+').unwrap_or_default())?,
    };
    let name = host.split('.').next().unwrap_or_default();
    let digits = name.rsplit(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
    let ordinal =
        number(digits).map_err(|_| format!("a number, because the host name {name:?} does not end in one"))?;
    Ok(Sid(ordinal + offset))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::SystemProperties;

    #[test]
    fn id_is_a_number_or_the_end_of_the_host_name() {
        for (value, host, expected) in [
            ("7", "zk-1", Some(7)),
            ("hostname", "zoo03", Some(3)),
            ("hostname+1", "k8s-zk-0.zk2.prod9", Some(1)),
            ("hostname + 10", "zk-12", Some(22)),
            ("hostname", "zk.prod9", None),
            ("hostname", "zk99999999999999999999", None),
            ("hostname1", "zk-1", None),
            ("-1", "zk-1", None),
            ("", "zk-1", None),
        ] {
            assert_eq!(evaluate(value, host).ok(), expected.map(Sid), "{value} on {host}");
        }
    }

    #[test]
    fn data_directory_of_another_server_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let [file, my_id] = ["zoo.cfg", "myid"].map(|name| dir.path().join(name));
        let load = |id: u8| {
            let text = format!("clientPort=2181\ndataDir={}\nownId={id}", dir.path().display());
            fs::write(&file, text).unwrap();
            Config::load(Some(&file), &SystemProperties::default()).map(|(config, _)| config)
        };
        let config = load(2).unwrap();
        assert!(!my_id.exists(), "reading the configuration changes nothing");
        config.write_my_id().unwrap();
        assert_eq!(load(2).unwrap().server_id, Some(Sid(2)));
        let error = load(3).unwrap_err().to_string();
        assert!(error.contains("belongs to server 2"), "{error}");
        assert_eq!(fs::read_to_string(my_id).unwrap(), "2\n");
    }
}
