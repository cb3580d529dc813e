//! An export is a state that the subtree has had, whatever another client writes between any two of its requests.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::thread;

use serde_json::Value;
use zebu_testkit::client::{Acl, Mode, Op, Session};
use zebu_testkit::random::Random;

use super::relay::hide_extensions;
use super::world::World;
use crate::interference::{relay_each, start_without_fsync};

/// The data and the number of ACL entries of each znode that is not ephemeral.
type State = BTreeMap<String, (String, usize)>;

const LOCKS: usize = 50;

/// What the other client does.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Habit {
    /// Sets two znodes at once.
    Pairs,
    /// Moves the only item from one queue to the other.
    Hops,
    /// Replaces the only item of a queue by one with another name.
    Renames,
    /// Gives one znode another ACL, and then the other.
    Protects,
    /// Takes and releases locks, which changes no state.
    Locks,
    /// Takes and releases a lock that has been quiet so far, at each step.
    ManyLocks,
}

fn state(world: &mut World) -> State {
    let lasting = world.read().into_iter().filter(|(_, node)| !node.is_ephemeral());
    let shown = |data: Option<Vec<u8>>| String::from_utf8(data.unwrap_or_default()).unwrap();
    State::from_iter(lasting.map(|(path, node)| (path, (shown(node.data), node.acl.len()))))
}

fn act(habit: Habit, step: usize, root: &str, other: &mut Session) {
    let [here, there] = ["here", "there"].map(|name| format!("{root}/{name}"));
    let [from, to] = if step.is_multiple_of(2) {
        [&here, &there]
    } else {
        [&there, &here]
    };
    let op = match habit {
        Habit::Pairs => Op::Multi(Vec::from([from, to].map(|path| Op::set(path, step.to_string(), -1)))),
        Habit::Hops => Op::Multi(vec![
            Op::delete(format!("{from}/0"), -1),
            Op::create(format!("{to}/0"), ""),
        ]),
        Habit::Renames => Op::Multi(vec![
            Op::delete(format!("{here}/{step}"), -1),
            Op::create(format!("{here}/{}", step + 1), ""),
        ]),
        Habit::Protects => {
            let more = (0..=step).map(|host| Acl::new(1, "ip", &format!("10.0.0.{host}")));
            Op::set_acl(from, Vec::from_iter(Acl::open().into_iter().chain(more)))
        }
        Habit::Locks if step % 4 < 2 => {
            other.create_as(&format!("{from}/lock"), b"", Mode::Ephemeral);
            return;
        }
        Habit::Locks => Op::delete(format!("{from}/lock"), -1),
        Habit::ManyLocks => {
            let lock = format!("{root}/lock-{}/holder", step % LOCKS);
            other.create_as(&lock, b"", Mode::Ephemeral);
            Op::delete(lock, -1)
        }
    };
    other.must(&op).unwrap();
}

#[test]
fn export_beside_a_writer_is_a_state_that_existed_or_lacks_its_end() {
    let (server, terminal) = start_without_fsync();
    let (listener, address) = (
        TcpListener::bind("127.0.0.1:0").unwrap(),
        server.address().parse().unwrap(),
    );
    // In seed 112, the item hops into a queue that had been quiet until the second look.
    for seed in BTreeSet::from_iter(zebu_seeds::range(500).chain([112])) {
        let (mut random, root) = (Random::new(seed), format!("/s{seed}"));
        let mut habit = *random.pick(&[
            Habit::Pairs,
            Habit::Hops,
            Habit::Hops,
            Habit::Renames,
            Habit::Protects,
            Habit::Locks,
        ]);
        let mut world = World::new(address, &root);
        world.session.create(&format!("{root}/here/0"), b"");
        let (mut states, rarity) = (vec![state(&mut world)], 2 + random.below(8));
        // Like Java, an earlier release cannot count without the ephemeral znodes.
        let is_plain = random.once_in(2);
        if random.once_in(2) {
            for queue in ["here", "there"] {
                world
                    .session
                    .create_as(&format!("{root}/{queue}/worker"), b"", Mode::Ephemeral);
            }
        }
        if habit == Habit::Locks && random.once_in(4) {
            habit = Habit::ManyLocks;
            (0..LOCKS).for_each(|lock| world.session.create(&format!("{root}/lock-{lock}"), b""));
            states = vec![state(&mut world)];
        }
        let line = format!(
            "{} shell -s {} export {root}",
            super::program(),
            listener.local_addr().unwrap()
        );
        let output = thread::scope(|scope| {
            let export = scope.spawn(|| terminal.run(&line));
            relay_each(&listener, address, |_, request| {
                if is_plain {
                    hide_extensions(request);
                }
                if states.len() < 50 && random.once_in(rarity) {
                    act(habit, states.len() - 1, &root, &mut world.session);
                    states.push(state(&mut world));
                }
            });
            export.join().unwrap()
        });
        let [text, said] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        let story = format!("seed {seed}, {habit:?}: {text}{said}");
        assert_eq!(output.status.success(), text.contains("\"end\""), "{story}");
        if !output.status.success() {
            let has_remedies = ["Stop the writers", "--from", "-mixed"]
                .iter()
                .all(|words| said.contains(words));
            assert!(
                has_remedies && states.iter().any(|state| *state != states[0]),
                "{story}"
            );
            continue;
        }
        let records = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let exported = State::from_iter(records.filter_map(|record| {
            let content = (record["data"].as_str()?.to_owned(), record["acl"].as_array()?.len());
            Some((record["path"].as_str()?.to_owned(), content))
        }));
        assert!(states.contains(&exported), "{story}");
    }
}

#[test]
fn mixed_accepts_a_writer_that_never_rests() {
    let (server, terminal) = start_without_fsync();
    let (listener, address) = (
        TcpListener::bind("127.0.0.1:0").unwrap(),
        server.address().parse().unwrap(),
    );
    let mut world = World::new(address, "/app");
    for (command, code, words) in [("cp /app /copy", 1, "-mixed"), ("cp -mixed /app /copy", 0, "")] {
        let line = format!("zebu shell -s {} {command}", listener.local_addr().unwrap());
        thread::scope(|scope| {
            scope.spawn(|| terminal.says(&line, code, words));
            relay_each(&listener, address, |step, _| {
                act(Habit::Pairs, step, "/app", &mut world.session)
            });
        });
        assert_eq!(terminal.run("zebu get /copy/there").status.success(), code == 0);
    }
}
