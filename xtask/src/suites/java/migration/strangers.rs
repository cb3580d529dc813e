//! Sends requests that no client library would send. Other clients must not be affected.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use zebu_testkit::client::{Op, Session, is_hang};
use zebu_testkit::ensemble::Ensemble;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;

const SESSION_MS: i32 = 20_000;
const PATIENCE: Duration = Duration::from_secs(20);
/// Parent of the nodes that this test creates. After each invalid request, a well-behaved client writes to this node to
/// check that its own connection still works.
const ROOT: &str = "/strangers";

/// Request opcodes.
const CREATE: i32 = 1;
const DELETE: i32 = 2;
const CHECK: i32 = 13;
const MULTI: i32 = 14;
const DELETE_CONTAINER: i32 = 20;
const CREATE_TTL: i32 = 21;
const CREATE_SESSION: i32 = -10;
const CLOSE_SESSION: i32 = -11;
const UNKNOWN: i32 = 4711;

/// Sends each member requests that no client library would send. `leader` says whether zebu or a Java release leads.
///
/// # Errors
/// When a well-behaved client's request fails, or a server carries out a request that it must reject.
pub(super) fn visit(ensemble: &Ensemble, leader: Product) -> Result<()> {
    let mut session = Session::open_within(ensemble.members()[0].client(), SESSION_MS, PATIENCE)?;
    session.must(&Op::create(ROOT, ""))?;
    session.close()?;
    ask_oddly(ensemble, leader)?;
    ask_too_much(ensemble)?;
    write_by_left_connections(ensemble)
}

/// Checks that an invalid request disconnects no client other than its sender. If forwarding such a request cost a
/// follower its connection to the leader, the follower would drop all its clients.
fn ask_oddly(ensemble: &Ensemble, leader: Product) -> Result<()> {
    let path = [&[0, 0, 0, 2][..], b"/x", &[0xff; 4]].concat();
    let requests = [
        (CHECK, path.clone()),
        (DELETE_CONTAINER, path[..6].to_vec()),
        (CREATE_SESSION, Vec::new()),
        (CREATE_SESSION, vec![0; 4]),
        (CLOSE_SESSION, vec![0xff; 3]),
        (CREATE, Vec::new()),
        (MULTI, vec![0xff; 9]),
        (MULTI, vec![0, 0, 0]),
        (UNKNOWN, path),
    ];
    let fatal = fatal_requests();
    for member in ensemble.members() {
        let program = member.program();
        let open = || Session::open_within(member.client(), SESSION_MS, PATIENCE);
        let mut witness = open()?;
        let searches = searches_for_a_leader(member.client())?;
        // A malformed `create` makes a Java 3.9 leader reuse a zxid and stop committing, even in a Java-only ensemble.
        // With such a leader, send this request only to zebu members, which do not forward it.
        let is_led_by_39 = matches!(leader, Product::Java(JavaVersion::Maven39 | JavaVersion::Maven395));
        let freezes = program != Product::Zebu && is_led_by_39;
        let usual = requests.iter().filter(|(number, _)| !freezes || *number != CREATE);
        let is_guarded = program == Product::Zebu || leader == Product::Zebu;
        for (number, body) in usual.chain(fatal.iter().filter(|_| is_guarded)) {
            let op = Op::Odd {
                number: *number,
                body: body.clone(),
            };
            let mut odd = open()?;
            odd.queue(&op);
            odd.flush()?;
            // Depending on the request, the server may either reply or close the connection.
            match odd.receive() {
                Err(error) if is_hang(&error) => bail!("{op:?} is not answered"),
                Ok(_) | Err(_) => {}
            }
            drop(odd);
            let written = witness.must(&Op::set(ROOT, "odd", -1));
            written.with_context(|| format!("{op:?} of one client cost another one its connection"))?;
        }
        // zebu keeps its connections while it joins its leader again, so the witness alone would not notice.
        let has_stayed = searches_for_a_leader(member.client())? == searches;
        ensure!(has_stayed, "a request cost {} its leader", member.name());
        witness.close()?;
    }
    Ok(())
}

/// Checks that a zebu member answers a request above `jute.maxbuffer` in its place between two writes, whoever leads.
fn ask_too_much(ensemble: &Ensemble) -> Result<()> {
    const BAD_ARGUMENTS: i32 = -8;
    let small = Op::set(ROOT, "small", -1);
    let ops = [small.clone(), Op::set(ROOT, vec![0; 1 << 20], -1), small];
    for member in ensemble
        .members()
        .iter()
        .filter(|member| member.program() == Product::Zebu)
    {
        let mut session = Session::open_within(member.client(), SESSION_MS, PATIENCE)?;
        let errors: Vec<i32> = session.call_all(&ops)?.iter().map(|(reply, _)| reply.err).collect();
        ensure!(errors == [0, BAD_ARGUMENTS, 0], "{} answers {errors:?}", member.name());
        session.close()?;
    }
    Ok(())
}

fn searches_for_a_leader(address: std::net::SocketAddr) -> Result<String> {
    let values = zebu_testkit::process::four_letter_word_within(address, "mntr", PATIENCE)?;
    let count = values.lines().find_map(|line| line.strip_prefix("zk_looking_count"));
    Ok(count.context("mntr lacks zk_looking_count")?.to_owned())
}

/// Returns requests that, depending on the release, would freeze a Java leader or permanently bring down all Java
/// servers. Zebu must protect a mixed ensemble by never forwarding them.
fn fatal_requests() -> Vec<(i32, Vec<u8>)> {
    let string = |text: &str| {
        let len = u32::try_from(text.len()).unwrap_or(u32::MAX);
        [&len.to_be_bytes()[..], text.as_bytes()].concat()
    };
    let null = [0xff; 4].to_vec();
    let acl = [vec![0, 0, 0, 1, 0, 0, 0, 31], string("world"), string("anyone")].concat();
    let create = |path: &str, acl: &[u8]| [&string(path)[..], &null, acl, &[0; 4]].concat();
    let multi = |number: i32, body: &[u8]| {
        let end = [&[0xff; 4][..], &[1], &[0xff; 4]].concat();
        [&number.to_be_bytes()[..], &[0], &[0xff; 4], body, &end].concat()
    };
    vec![
        (CREATE_TTL, [&create("/fatal", &acl)[..], &[0xff; 8]].concat()),
        (CREATE, create("/zookeeper/quota/zookeeper_limits", &acl)),
        (MULTI, multi(CREATE, &create("/fatal", &null))),
        (MULTI, multi(DELETE, &[&null[..], &null].concat())),
    ]
}

/// Moves a client's session to another member, and then sends requests on the client's old connection. The old member
/// must close that connection without carrying out the requests.
fn write_by_left_connections(ensemble: &Ensemble) -> Result<()> {
    let addresses: Vec<_> = ensemble.members().iter().map(|member| member.client()).collect();
    let path = &*format!("{ROOT}/left");
    let write = Op::create(path, "");
    for (old, new) in [(0, 1), (1, 2), (2, 0), (1, 0), (2, 1), (0, 2)] {
        for op in [
            write.clone(),
            Op::Multi(vec![write.clone(), Op::create(format!("{ROOT}/too"), "")]),
        ] {
            let name = format!(
                "{op:?} to member {}, of a client that has gone to member {}",
                old + 1,
                new + 1
            );
            let mut left = Session::open_within(addresses[old], SESSION_MS, PATIENCE)?;
            // Sync first, so that both this server and the leader know about the new session before it moves.
            let (seen, _) = left.call(&Op::Sync("/".to_owned()))?;
            let renewed = Session::renew_within(addresses[new], left.ticket(), 0, PATIENCE)?;
            let mut renewed = renewed.with_context(|| format!("{name}: its session is over"))?;
            left.queue(&op);
            let _ = left.flush();
            match left.receive() {
                Ok(reply) => bail!("{name}, is answered with {} after {:x}", reply.err, seen.zxid),
                Err(error) if is_hang(&error) => bail!("{name}, is not answered, and the connection stays"),
                Err(_) => {}
            }
            renewed
                .must(&write)
                .with_context(|| format!("{name}, was done, or the session is over"))?;
            renewed.must(&Op::delete(path, -1))?;
            renewed.close()?;
        }
    }
    Ok(())
}
