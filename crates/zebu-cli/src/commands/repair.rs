//! `zebu repair`: leaves a request in a data directory, which the next start of its server carries out.
//!
//! The command needs no lock, so it also works inside a container whose server cannot be stopped separately.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use zebu_store::{
    Disk as _, EpochFile, RealDisk, RepairRequest, VERSION_DIR, is_decision_awaited, list_logs, list_snapshots,
    noted_damage, request_set_aside,
};

use crate::common::exit_codes;
use crate::common::processes::is_in_use;

/// Make a member copy the leader's data at its next start, or let the member start with damaged data.
///
/// You do not need this command for damaged files or a new disk, because a member repairs those by itself. Use the
/// command for a member whose disk was rolled back, or whose data differs from the leader's. After its next start, that
/// member does not vote until a leader has sent it all data.
///
/// The command only writes a repair request into the data directory. Restart the server to carry out the repair. The
/// server keeps its old files in the data directory, under the names version-2/damaged-*. If you give --set-aside, the
/// old files go into version-2/set-aside-VALUE instead.
#[derive(Args)]
#[command(after_help = exit_codes::help("Examples:
  zebu repair /var/lib/zookeeper
  zebu repair --set-aside 1-100000035-1b13f4d7c2 /var/lib/zookeeper
  zebu repair --accept-loss /var/lib/zookeeper", &CODES))]
pub(crate) struct Repair {
    /// The server's data directory (dataDir), or its subfolder `version-2`.
    data_dir: PathBuf,
    /// Let the server start and vote with the data that it can read, and let emptied members vote without the missing
    /// ones. You can lose writes, even if they were reported as successful. Use this option for a standalone server, or
    /// if the members with intact data are too few to form a quorum. Use it on the member that `zebu status` names.
    #[arg(long)]
    accept_loss: bool,
    /// Use this option after a split brain, in which two groups of members have accepted different writes. The member
    /// that you repair moves its own data aside, and copies the data of the other members. Copy VALUE from that
    /// member's log or from the output of `zebu status`. Each VALUE works only once. It also becomes invalid when the
    /// member serves clients again.
    #[arg(long, value_name = "VALUE", conflicts_with = "accept_loss")]
    set_aside: Option<String>,
}

pub(crate) const CODES: [(u8, &str); 3] = [
    (0, "the repair is scheduled for the server's next start"),
    (
        1,
        "the directory is not a suitable dataDir or is not writable, or the --set-aside value is wrong",
    ),
    exit_codes::INVALID_ARGUMENTS,
];

impl Repair {
    pub(crate) fn run(&self) -> ExitCode {
        // The exit code has the result even if nobody reads the text.
        match self.leave_request() {
            Ok(text) => {
                let _ = writeln!(io::stdout(), "{text}");
                ExitCode::SUCCESS
            }
            Err(error) => exit_codes::fail(1, format_args!("{}: {error}", self.data_dir.display())),
        }
    }

    fn leave_request(&self) -> io::Result<String> {
        let dir = self.dir()?;
        if let Some(value) = &self.set_aside {
            return match request_set_aside(&RealDisk, &dir, value).map_err(io::Error::other)? {
                true => Ok(format!(
                    "At its next start, the server moves its data to version-2/set-aside-{value}, and takes that of the others. \
                     Restart it now."
                )),
                false => Err(io::Error::other(
                    "its server has not named this value, or has served since; name the dataDir of the member for which zebu \
                     status shows the value now",
                )),
            };
        }
        let damage = noted_damage(&RealDisk, &dir).map_err(io::Error::other)?;
        if !self.accept_loss {
            if !dir.join("myid").exists() {
                return Err(io::Error::other(
                    "there is no file myid: name the dataDir of a member. A standalone server has no leader that could repair it",
                ));
            }
            remove(&RepairRequest::AcceptLoss.path(&dir))?;
            create(RepairRequest::FromLeader, &dir)?;
            return Ok(
                "From its next start, the server does not vote until a leader has replaced its data. The other voters \
                       must be a quorum without it. Only zebu follows this request: a Java server ignores it, and votes (see docs/damage.md)."
                    .to_owned(),
            );
        }
        if !is_data_dir(&dir)? {
            return Err(io::Error::other(
                "this is not the dataDir of a server that has run; dataLogDir will not do",
            ));
        }
        // In a running server, a request would wait for damage that nobody has judged.
        let is_awaited = is_decision_awaited(&dir);
        if damage.is_none() && !is_awaited && is_in_use(&dir) {
            return Err(io::Error::other(
                "its server is running, has found no damage, and waits for no lost voter; use the member that zebu status \
                 names. If that is this one, stop it first",
            ));
        }
        create(RepairRequest::AcceptLoss, &dir)?;
        let found = damage
            .map(|text| format!("The server has noted: {text}.\n"))
            .unwrap_or_default();
        let effect = match is_awaited {
            true => "After its next start, the voters without data no longer wait for the missing ones",
            false => "If its next start finds damage, it continues with what it can read",
        };
        Ok(format!(
            "{found}{effect}. Restart it now, or remove {} to take \
             this back.",
            RepairRequest::AcceptLoss.path(&dir).display()
        ))
    }

    fn dir(&self) -> io::Result<PathBuf> {
        let real = fs::canonicalize(&self.data_dir)?;
        let is_inner = real.ends_with(VERSION_DIR) && !real.join(VERSION_DIR).exists();
        let outer = match self.data_dir.ends_with(VERSION_DIR) {
            // The folder may be a link to another volume.
            true => std::path::absolute(&self.data_dir)?.parent().map(Path::to_owned),
            false => real.parent().filter(|_| is_inner).map(Path::to_owned),
        };
        Ok(outer.unwrap_or(real))
    }
}

/// Returns whether `dir` has data, and is not recognizably a `dataLogDir` of its own.
fn is_data_dir(dir: &Path) -> io::Result<bool> {
    let inner = dir.join(VERSION_DIR);
    if !inner.is_dir() {
        return Ok(false);
    }
    let has_epoch = EpochFile::Current
        .read(&RealDisk, &inner)
        .map_or(true, |epoch| epoch.is_some());
    let has_marker = [
        dir.join("myid"),
        inner.join("zebu.expected"),
        inner.join("zebu.expected-log"),
    ]
    .iter()
    .any(|path| path.exists());
    let has_snapshot = !list_snapshots(&RealDisk, &inner).map_err(io::Error::other)?.is_empty();
    let has_own_log = !list_logs(&RealDisk, &inner).map_err(io::Error::other)?.is_empty()
        && ["zebu.newest", "zebu.newest-log"]
            .iter()
            .any(|name| inner.join(name).exists());
    Ok(has_epoch || has_marker || has_snapshot || !has_own_log)
}

/// Creates the durable file of a request, and its folder, for the owner of `dir`.
fn create(request: RepairRequest, dir: &Path) -> io::Result<()> {
    let path = &request.path(dir);
    let (inner, owner) = (dir.join(VERSION_DIR), fs::metadata(dir)?);
    // Only root can give files away, and only root's would be in the server's way.
    let hand_over = |path: &Path| chown(path, Some(owner.uid()), Some(owner.gid())).unwrap_or(());
    if !inner.exists() {
        RealDisk.create_dir_all(&inner)?;
        hand_over(&inner);
    }
    match File::create_new(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            if request.overrules(&fs::read(path)?) {
                File::create(path)?.sync_all()?;
            }
        }
        created => {
            created?.sync_all()?;
            hand_over(path);
        }
    }
    [inner.as_path(), dir]
        .into_iter()
        .try_for_each(|dir| File::open(dir)?.sync_all())
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
