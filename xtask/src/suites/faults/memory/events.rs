//! What servers do without a request, and what ordinary clients do together.

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, ensure};
use zebu_testkit::client::extensions::{create_if_not_exists, list_recursive, remove_recursive, results};
use zebu_testkit::client::{Mode, Op, Session};

use super::shapes::{FILL, LARGEST, LONGEST, Shape, patiently};
use super::site::{Site, at_once, exchange};
use super::{Entry, operators};

/// The timeout of sessions that are meant to expire, for each MiB of the limit. They must last until the memory is filled.
const TIMEOUT_MS_PER_MIB: u64 = 160;

pub(super) fn entries() -> Vec<Entry> {
    vec![
        Entry::new("event reads behind a write", |site| reads_behind_a_write(site)),
        Entry::new("event lists behind a write", |site| lists_behind_a_write(site)),
        Entry::new("event lists of many parents", |site| lists_of_many_parents(site)),
        Entry::new("event writes behind unread replies", |site| writes_behind_reads(site)),
        Entry::new("event snapshot beside writes", |site| snapshot_beside_writes(site)),
        Entry::new("event sweep of TTL znodes", |site| sweep_of_ttl_nodes(site)),
        Entry::new("event largest multi of deletes", largest_multi_of_deletes),
        Entry::new("event follower joins", follower_joins),
        Entry::new("event election", election),
        Entry::new("event restart", restart),
        Entry::new("event expiry", expiry),
        Entry::new("event everything is deleted", emptying),
    ]
}

/// Each client sends one write and 200 reads, as the asynchronous load of a cache does.
fn reads_behind_a_write(site: &Site) -> Result<()> {
    let create = create_if_not_exists("/cached", &[1; 7000], Mode::Persistent);
    let ops = [vec![create], vec![Op::Get("/cached".into()); 200], vec![Op::Close]].concat();
    let clients = at_once(0..40, |_| site.session(site.leader))?;
    at_once(clients, |mut client| Ok(exchange(&mut client, &ops)?)).map(drop)
}

/// Many consumers of a registry each write, and then list its thousand long names.
fn lists_behind_a_write(site: &Site) -> Result<()> {
    let mut janitor = site.session(site.leader)?;
    let providers = (0..1000).map(|number| Op::create(format!("/registry/{number:0700}"), []));
    let registry = [Op::create("/registry", [])].into_iter().chain(providers);
    patiently(site, &mut janitor, &Op::Multi(registry.collect()))?;
    let ops = [Op::set(FILL, [], -1), Op::Children("/registry".into()), Op::Close];
    let clients = at_once(0..300, |_| site.session(site.leader + 1))?;
    at_once(clients, |mut client| Ok(exchange(&mut client, &ops)?))?;
    delete_children(&mut janitor, "/registry")?;
    janitor.must(&Op::delete("/registry", -1))?;
    Ok(janitor.close()?)
}

/// Clients list many parents again and again. The names take a 16th of the limit, which is four times the cache's share.
fn lists_of_many_parents(site: &Site) -> Result<()> {
    let parents = Vec::from_iter((0..site.limit_mib).map(|number| format!("/parent-{number}")));
    let mut janitor = site.session(site.leader)?;
    let family = |parent: &String| {
        let children = (0..64).map(|number| Op::create(format!("{parent}/{number:01000}"), []));
        Op::Multi([Op::create(parent, [])].into_iter().chain(children).collect())
    };
    site.with_fast_disk(|| (parents.iter()).try_for_each(|parent| patiently(site, &mut janitor, &family(parent))))?;
    let clients = at_once(0..6, |index| site.session(index))?;
    at_once(clients, |mut client| {
        client.must(&Op::Sync("/".into()))?;
        for parent in &parents {
            let codes = exchange(&mut client, &vec![Op::Children(parent.clone()); 3])?;
            ensure!(codes == [0; 3], "the lists of {parent} are answered with {codes:?}");
        }
        Ok(client.close()?)
    })?;
    let removals = Vec::from_iter(parents.iter().map(|parent| remove_recursive(parent, 100)));
    site.with_fast_disk(|| removals.iter().try_for_each(|op| Ok(janitor.must(op).map(drop)?)))?;
    Ok(janitor.close()?)
}

/// The client reads nothing until it has sent all, as kazoo does.
fn writes_behind_reads(site: &Site) -> Result<()> {
    let (read, write) = (Op::Get(LARGEST.into()), Op::set(FILL, vec![1; LONGEST / 2], -1));
    let ops = [vec![read; 3], vec![write; 16], vec![Op::set(FILL, [], -1), Op::Close]].concat();
    Ok(exchange(&mut site.session(site.leader)?, &ops).map(drop)?)
}

fn snapshot_beside_writes(site: &Site) -> Result<()> {
    let writes = [vec![Op::set(LARGEST, vec![2; LONGEST], -1); 16], vec![Op::Close]].concat();
    at_once(0..2, |part| match part {
        0 => operators::snapshot(site).map(drop),
        _ => Ok(exchange(&mut site.session(site.leader)?, &writes).map(drop)?),
    })
    .map(drop)
}

fn sweep_of_ttl_nodes(site: &Site) -> Result<()> {
    let (mut session, before) = (site.session(site.leader)?, site.metric("znode_count")?);
    let create = Op::create_as(format!("/{:0400}", 0), [], Mode::TtlSequential(1000));
    let batch = Op::Multi(vec![create; 500]);
    site.with_fast_disk(|| (0..site.limit_mib / 8).try_for_each(|_| patiently(site, &mut session, &batch)))?;
    until_at_most(site, "znode_count", before)?;
    Ok(session.close()?)
}

/// The follower has lost its files, and gets the leader's tree.
fn follower_joins(site: &mut Site) -> Result<()> {
    if site.count() > 1 {
        let follower = (site.leader + 1) % site.count();
        site.kill(follower)?;
        fs::remove_dir_all(site.ensemble.member(follower).data().join("version-2"))?;
    }
    site.start_all()
}

fn election(site: &mut Site) -> Result<()> {
    if site.count() > 1 {
        site.kill(site.leader)?;
        site.ensemble.wait_for_leader(super::site::PATIENCE)?;
    }
    site.start_all()
}

fn restart(site: &mut Site) -> Result<()> {
    (0..site.count()).try_for_each(|index| site.kill(index))?;
    site.start_all()
}

/// Deletes as many small znodes as one request can name. The server may refuse that.
fn largest_multi_of_deletes(site: &mut Site) -> Result<()> {
    if site.content.shape != Shape::Small {
        return Ok(());
    }
    let mut session = site.session(site.leader)?;
    let list = list_recursive(FILL, 30_000);
    let (reply, _) = session.call(&list)?;
    let paths = results(&list, &reply)?
        .into_iter()
        .flatten()
        .flat_map(|found| found.names);
    let deletes = Vec::from_iter(paths.map(|path| Op::delete(path, -1)));
    ensure!(deletes.len() == 30_000, "only {} znodes are listed", deletes.len());
    Ok(session.call(&Op::Multi(deletes)).map(drop)?)
}

/// The owners are replaced first, because a session lasts for as long as it was once promised.
fn expiry(site: &mut Site) -> Result<()> {
    close_owners(site)?;
    let timeout_ms = site.limit_mib * TIMEOUT_MS_PER_MIB;
    site.refill(i32::try_from(timeout_ms)?)?;
    site.content.owners.clear();
    // The servers' time for the ends begins when the sessions have expired.
    if site.metric("ephemerals_count")? > 0 {
        thread::sleep(Duration::from_millis(timeout_ms));
    }
    until_at_most(site, "ephemerals_count", 0)
}

pub(super) fn close_owners(site: &mut Site) -> Result<()> {
    // Earlier entries may have ended their connections, or their sessions.
    let tickets = Vec::from_iter(site.content.owners.drain(..).map(|owner| owner.ticket()));
    let resume = |ticket| Ok(Session::renew(site.address(site.leader), ticket, 0)?);
    let resumed = site.with_fast_disk(|| tickets.into_iter().map(resume).collect::<Result<Vec<_>>>())?;
    let mut owners = Vec::from_iter(resumed.into_iter().flatten());
    for owner in &mut owners {
        owner.try_send(&Op::Close)?;
    }
    owners.iter_mut().try_for_each(|owner| owner.receive().map(drop))?;
    until_at_most(site, "ephemerals_count", 0)
}

/// The servers must return to the size that they had when they were empty.
fn emptying(site: &mut Site) -> Result<()> {
    close_owners(site)?;
    site.usual_mib = site.content.empty_mib.unwrap_or(0) + site.limit_mib / 16;
    let mut session = site.session(site.leader)?;
    site.with_fast_disk(|| delete_children(&mut session, FILL))?;
    patiently(site, &mut session, &Op::create("/later", vec![1; LONGEST]))
}

pub(super) fn delete_children(session: &mut Session, parent: &str) -> Result<()> {
    let list = list_recursive(parent, 1000);
    loop {
        let (reply, _) = session.call(&list)?;
        let found = results(&list, &reply)?.into_iter().flatten();
        let deletes = Vec::from_iter(found.flat_map(|found| found.names).map(|path| Op::delete(path, -1)));
        if deletes.is_empty() {
            return Ok(());
        }
        session.must(&Op::Multi(deletes))?;
    }
}

pub(super) fn until_at_most(site: &Site, metric: &str, most: u64) -> Result<()> {
    site.until(metric, || {
        let value = site.metric(metric)?;
        ensure!(value <= most, "{value}");
        Ok(())
    })
}

/// Waits until the number of znodes has stopped changing.
pub(super) fn until_quiet(site: &Site) -> Result<()> {
    site.until("the tree is quiet", || {
        let before = site.metric("znode_count")?;
        thread::sleep(Duration::from_millis(300));
        ensure!(site.metric("znode_count")? == before);
        Ok(())
    })
}
