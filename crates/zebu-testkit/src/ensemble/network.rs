//! Gives each server its own network namespace. The namespaces are connected by a router that can drop packets from one
//! server to another.
//!
//! Each host is a network namespace with one virtual link to the router. The router is this program's own namespace,
//! where the clients also run. On host `i`'s link, the host's address is `10.77.i.2` and the router's is `10.77.i.1`.
//!
//! A cut is a routing rule that drops all packets from A to B. It works in one direction only, and also affects
//! established connections. As with a broken switch, neither side gets an error. Cuts need only iproute2, not a
//! firewall or packet scheduler.
//!
//! Use this module only in a program started by [`super::isolation`].

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

use super::isolation;
use super::member::Place;

/// A rule that drops packets from one host to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cut {
    /// The sender.
    pub from: End,
    /// The receiver.
    pub to: End,
}

/// One side of a blocked network path: the sender or the receiver of the dropped packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// The host with this index.
    Host(usize),
    /// All clients as a group. Used to drop a host's replies to its clients, and valid only as the receiver
    /// (`Cut::to`).
    Clients,
}

impl Cut {
    /// Returns a rule that drops packets from host `from` to host `to`.
    pub fn hosts(from: usize, to: usize) -> Self {
        Self {
            from: End::Host(from),
            to: End::Host(to),
        }
    }

    /// Returns the rules that cut a group of hosts off from all other hosts, in both directions. `some` lists the hosts
    /// in the group, and `count` is the total number of hosts.
    pub fn around(some: &[usize], count: usize) -> BTreeSet<Self> {
        let mut cuts = BTreeSet::new();
        for inside in some {
            for outside in (0..count).filter(|host| !some.contains(host)) {
                cuts.insert(Self::hosts(*inside, outside));
                cuts.insert(Self::hosts(outside, *inside));
            }
        }
        cuts
    }

    /// Returns the rule that drops a host's replies to its clients. The clients' requests still arrive.
    pub fn answers_of(host: usize) -> Self {
        Self {
            from: End::Host(host),
            to: End::Clients,
        }
    }

    fn rule(self) -> Result<String> {
        let (from, to) = match (self.from, self.to) {
            (End::Host(from), End::Host(to)) => (host_address(from)?, host_address(to)?),
            (End::Host(from), End::Clients) => (host_address(from)?, router_address(from)?),
            (End::Clients, End::Host(to)) => bail!("what clients send to {to} would be refused, not dropped"),
            (End::Clients, End::Clients) => bail!("clients are one host"),
        };
        Ok(format!("from {from} to {to} blackhole"))
    }
}

/// The hosts and the router that connects them. They exist until this value is dropped or the program exits.
#[derive(Debug)]
pub struct Network {
    hosts: Vec<Host>,
    cuts: BTreeSet<Cut>,
}

/// A process whose only job is to keep a network namespace alive. It exits when its standard input is closed.
#[derive(Debug)]
struct Host(Child);

impl Host {
    fn new() -> Result<Self> {
        let child = Command::new("unshare")
            .args(["--net", "sh", "-c", "echo; exec cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start unshare")?;
        let mut host = Self(child);
        // Wait for the process to print its first line, which shows that it has entered its new namespace. Until then,
        // it may still be in this program's namespace.
        let mut line = [0];
        let stdout = host.0.stdout.as_mut().context("no pipe")?;
        std::io::Read::read_exact(stdout, &mut line).context("unshare made no network namespace")?;
        Ok(host)
    }

    fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // Ignore errors: killing and reaping fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Network {
    /// Builds the network for `hosts` hosts.
    ///
    /// # Errors
    /// If this program is not running in its own namespaces (see the `isolation` module), or a namespace, interface or
    /// route cannot be created.
    pub fn build(hosts: usize) -> Result<Self> {
        ensure!(
            isolation::is_inside(),
            "a network is only built inside of namespaces of this program's own"
        );
        for (file, value) in [
            ("ip_forward", "1"),
            // Disable reverse path filtering. Otherwise, dropping packets in one direction would affect the other
            // direction too.
            ("conf/all/rp_filter", "0"),
            ("conf/default/rp_filter", "0"),
        ] {
            let file = format!("/proc/sys/net/ipv4/{file}");
            fs::write(&file, value).with_context(|| format!("cannot write {file}"))?;
        }
        // Move the kernel's `lookup local` routing rule behind the rules that drop packets. By default it comes first,
        // and it matches all packets sent to the clients, which run in this namespace. Replies to clients could then
        // never be dropped.
        batch(
            None,
            "link set lo up\nrule add pref 200 lookup local\nrule del pref 0 lookup local\n",
        )?;
        let hosts: Vec<Host> = (0..hosts).map(|_| Host::new()).collect::<Result<_>>()?;
        for (index, host) in hosts.iter().enumerate() {
            let pid = host.pid();
            let (router, address) = (router_address(index)?, host_address(index)?);
            batch(
                None,
                &format!(
                    "link add host{index} type veth peer name eth0 netns /proc/{pid}/ns/net\n\
                     addr add {router}/24 dev host{index}\nlink set host{index} up\n"
                ),
            )?;
            batch(
                Some(pid),
                &format!(
                    "link set lo up\naddr add {address}/24 dev eth0\nlink set eth0 up\nroute add default via {router}\n"
                ),
            )?;
        }
        Ok(Self {
            hosts,
            cuts: BTreeSet::new(),
        })
    }

    /// Returns the addresses for one server on each host, with ZooKeeper's default ports.
    ///
    /// # Errors
    /// If there are too many hosts for the address range.
    pub fn places(&self) -> Result<Vec<Place>> {
        let place = |(index, host): (usize, &Host)| {
            Ok(Place {
                address: host_address(index)?,
                client_port: 2181,
                quorum_port: 2888,
                election_port: 3888,
                namespace_pid: Some(host.pid()),
            })
        };
        self.hosts.iter().enumerate().map(place).collect()
    }

    /// Returns the current cuts.
    pub fn cuts(&self) -> &BTreeSet<Cut> {
        &self.cuts
    }

    /// Replaces the current packet-dropping rules with `cuts`.
    ///
    /// # Errors
    /// If the rules cannot be changed.
    pub fn cut(&mut self, cuts: BTreeSet<Cut>) -> Result<()> {
        let mut rules = String::new();
        for cut in self.cuts.difference(&cuts) {
            rules.push_str(&format!("rule del pref 100 {}\n", cut.rule()?));
        }
        for cut in cuts.difference(&self.cuts) {
            rules.push_str(&format!("rule add pref 100 {}\n", cut.rule()?));
        }
        if !rules.is_empty() {
            batch(None, &rules)?;
        }
        self.cuts = cuts;
        Ok(())
    }

    /// Removes all packet-dropping rules, which restores full connectivity.
    ///
    /// # Errors
    /// If the rules cannot be changed.
    pub fn heal(&mut self) -> Result<()> {
        self.cut(BTreeSet::new())
    }

    /// Makes the TCP connections between two hosts fail at both ends, even while the hosts are cut off from each other.
    ///
    /// # Errors
    /// If a connection stays, as in a kernel without `CONFIG_INET_DIAG_DESTROY`.
    pub fn reset(&self, one: usize, other: usize) -> Result<()> {
        for (near, far) in [(one, other), (other, one)] {
            let output = Command::new("nsenter")
                .arg(format!("--net=/proc/{}/ns/net", self.hosts[near].pid()))
                .args(["--", "sh", "-c", "ss -tnK \"$@\" >/dev/null && ss -tnH \"$@\"", "sh"])
                .args(["state", "established", "dst", &host_address(far)?.to_string()])
                .output()
                .context("cannot start nsenter: it comes with util-linux")?;
            ensure!(
                output.status.success() && output.stdout.is_empty(),
                "ss cannot end the connections of host {near}; the kernel needs CONFIG_INET_DIAG_DESTROY:\n{}{}",
                String::from_utf8_lossy(&output.stdout),
                String::from_utf8_lossy(&output.stderr)
            );
        }
        Ok(())
    }

    /// Routes the packets among `hosts` into a device of the router, for example one that returns them after a delay.
    /// Cuts still apply. The detour ends when the device disappears.
    ///
    /// # Errors
    /// If the device does not exist, or the rules cannot be changed.
    pub fn detour(&self, hosts: Range<usize>, device: &str) -> Result<()> {
        // The kernel reserves some numbers below 256 for its own tables.
        let table = 1000 + hosts.start;
        let mut lines = format!("link set {device} up\nroute add default dev {device} table {table}\n");
        for from in hosts.clone() {
            for to in hosts.clone().filter(|to| *to != from) {
                let to = host_address(to)?;
                lines.push_str(&format!("rule add pref 150 iif host{from} to {to} lookup {table}\n"));
            }
        }
        batch(None, &lines)
    }
}

fn host_address(index: usize) -> Result<Ipv4Addr> {
    Ok(Ipv4Addr::new(10, 77, u8::try_from(index)?, 2))
}

fn router_address(index: usize) -> Result<Ipv4Addr> {
    Ok(Ipv4Addr::new(10, 77, u8::try_from(index)?, 1))
}

/// Runs `ip` commands, one per line, in the network namespace of process `namespace_pid`, or in this program's
/// namespace if it is `None`.
fn batch(namespace_pid: Option<u32>, lines: &str) -> Result<()> {
    let mut command = match namespace_pid {
        None => Command::new("ip"),
        Some(pid) => {
            let mut command = Command::new("nsenter");
            command.arg(format!("--net=/proc/{pid}/ns/net")).args(["--", "ip"]);
            command
        }
    };
    let mut child = command
        .args(["-batch", "-"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot start ip: it comes with iproute2")?;
    let mut stdin = child.stdin.take().context("no pipe")?;
    stdin.write_all(lines.as_bytes()).context("ip takes no lines")?;
    drop(stdin);
    let output = child.wait_with_output()?;
    ensure!(
        output.status.success(),
        "ip fails at one of these lines:\n{lines}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_blocks_both_directions_and_keeps_the_isolated_group_connected() {
        let cuts = Cut::around(&[0, 1], 3);
        let expected: BTreeSet<Cut> = [(0, 2), (2, 0), (1, 2), (2, 1)]
            .map(|(from, to)| Cut::hosts(from, to))
            .into();
        assert_eq!(cuts, expected);
    }

    #[test]
    fn rules_name_both_addresses() {
        assert_eq!(
            Cut::hosts(0, 4).rule().unwrap(),
            "from 10.77.0.2 to 10.77.4.2 blackhole"
        );
        assert_eq!(
            Cut::answers_of(3).rule().unwrap(),
            "from 10.77.3.2 to 10.77.3.1 blackhole"
        );
    }

    #[test]
    fn no_network_is_built_outside_of_namespaces() {
        assert!(Network::build(1).is_err());
    }
}
