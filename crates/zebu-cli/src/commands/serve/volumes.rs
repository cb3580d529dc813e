//! Checks the volumes of a server.
//!
//! A `dataLogDir` without `version-2` means that its volume is missing. In one of zebu's images, snapshots without any log
//! mean that the log was lost with the last container. On a machine, somebody may have restored a lone snapshot.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use zebu_server::config::Config;
use zebu_server::config::image::{LOG_IS_LOST, Volumes};
use zebu_store::{RepairRequest, VERSION_DIR};

use super::TARGET;
use crate::common::container::{has, is_empty, is_image, lacks_log_volume};
use crate::common::processes::is_in_use;

/// Requests a repair if the log is lost. `is_log_lost` is what an image has found.
pub(super) fn check(config: &Config, is_log_lost: bool) -> Result<(), String> {
    let (data, log) = (&config.data_dir, &config.data_log_dir);
    if is_in_use(data) {
        return Ok(());
    }
    let is_log_lost = is_log_lost || lacks_log_volume(config);
    if !is_log_lost && has(data, "snapshot.") && !(has(data, "zebu.") || has(data, "log.") || has(log, "log.")) {
        tracing::warn!(target: TARGET, folder = %log.display(), "the snapshots have no transaction log, so any writes after the newest one are missing; unless a lone snapshot was restored here, stop the server, and check dataLogDir and its volume");
    }
    if is_image() {
        warn_of_short_lives(data, log);
    }
    let marker = RepairRequest::FromLeader.path(data);
    update_request(&marker, config, is_log_lost).map_err(|error| {
        format!(
            "cannot update {}: {error}; make the volume writable for this user, with free space",
            marker.display()
        )
    })
}

/// Warns of new folders that do not last.
fn warn_of_short_lives(data: &Path, log: &Path) {
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    for (key, folder) in [("dataDir", data)]
        .into_iter()
        .chain((log != data).then_some(("dataLogDir", log)))
    {
        let real = folder
            .join(VERSION_DIR)
            .ancestors()
            .find_map(|it| it.canonicalize().ok())
            .filter(|_| is_empty(folder));
        if let Some(place) = real.and_then(|real| short_lived(&String::from_utf8_lossy(&mounts), &real)) {
            tracing::warn!(target: TARGET, folder = %folder.display(), "{key} is {place}, so its files can be lost when the container is replaced; mount a named or persistent volume there; if the server has data by then, stop it and copy the files to that volume first");
        }
    }
}

/// With the request, a member waits for a leader's data. A server that nobody can repair exits, and names
/// `zebu repair --accept-loss`.
fn update_request(marker: &Path, config: &Config, is_lost: bool) -> io::Result<()> {
    let (data, log) = (&config.data_dir, &config.data_log_dir);
    let write = |text: &str| {
        let mut file = File::create(marker)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    // Release 0.1.0 has written the same request with other words.
    let is_own = |noted: &[u8]| String::from_utf8_lossy(noted).replace("the container", "the server") == LOG_IS_LOST;
    match fs::read(marker) {
        // The volume is back, and no repair has touched the files yet.
        Ok(noted) if is_own(&noted) && has(log, "log.") => fs::remove_file(marker)?,
        // There was damage before, so the log's return must not end this request.
        Ok(noted) if is_lost && RepairRequest::FromLeader.overrules(&noted) => write("")?,
        Err(error) if is_lost && error.kind() == io::ErrorKind::NotFound => write(LOG_IS_LOST)?,
        // The server reports a marker that it cannot read.
        Ok(_) | Err(_) => return Ok(()),
    }
    File::open(data.join(VERSION_DIR))?.sync_all()
}

/// Says where `folder` is, if the text of `/proc/self/mountinfo` shows that it ends with the container or its pod.
fn short_lived(mountinfo: &str, folder: &Path) -> Option<&'static str> {
    let around = Volumes::mounts_in(mountinfo).filter(|(_, point, _)| point != "/" && folder.starts_with(point));
    match around.max_by_key(|(_, point, _)| point.len()) {
        None => (!mountinfo.is_empty()).then_some("on no volume"),
        Some((.., true)) => Some("in memory"),
        Some((source, ..)) if source.contains("/kubernetes.io~empty-dir/") => Some("on an emptyDir"),
        Some((source, ..)) => Volumes::is_anonymous(source).then_some("on an anonymous volume"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn innermost_mount_decides_whether_a_folder_lasts() {
        let mountinfo = format!(
            "1 0 0:1 / / rw - overlay overlay rw\n\
             2 1 8:1 /docker/volumes/zk/_data /data rw shared:1 - ext4 /dev/sda1 rw\n\
             3 1 8:1 /docker/volumes/{0}/_data /datalog rw - ext4 /dev/sda1 rw\n\
             6 1 8:1 /nerdctl/1935db59/volumes/default/{0}/_data /logs rw - ext4 /dev/sda1 rw\n\
             4 2 0:2 / /data/fast\\040log rw - tmpfs tmpfs rw\n\
             5 1 8:1 /pods/1/volumes/kubernetes.io~empty-dir/log /log rw - ext4 /dev/sda1 rw\n",
            "a1".repeat(32)
        );
        for (folder, expected) in [
            ("/data/log", None),
            ("/data2", Some("on no volume")),
            ("/datalog", Some("on an anonymous volume")),
            ("/logs", Some("on an anonymous volume")),
            ("/data/fast log", Some("in memory")),
            ("/log", Some("on an emptyDir")),
        ] {
            assert_eq!(short_lived(&mountinfo, folder.as_ref()), expected, "{folder}");
        }
        assert_eq!(short_lived("", "/data".as_ref()), None);
    }
}
