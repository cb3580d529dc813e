//! Tests attacks by thousands of hostile connections alongside one well-behaved client.
//!
//! Each test starts a server in its own process, so that its memory can be measured separately from that of the
//! attackers. During the attack, a well-behaved client ([`witness`]) sends requests. All of them must succeed in time,
//! and its session must not expire. Each attack defines how much the server's memory may grow.
//!
//! This program does not use the standard test harness, because it must also be able to run as the server.

mod attack;
mod deaf;
mod descriptors;
mod garbage;
mod idle;
mod long_replies;
mod oversized;
mod server;
mod slow;
mod stopwatch;
mod witness;

use std::env;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Some(dir) = env::var_os(server::DIR_VARIABLE) {
        return server::serve(dir.as_ref());
    }
    let mut arguments = Arguments::from_args();
    // Run one attack at a time, so that each has the whole machine.
    arguments.test_threads = Some(1);
    let tests = vec![
        Trial::test("invalid_data_closes_only_its_own_connection", garbage::run),
        Trial::test("slow_senders_take_little_memory", slow::run),
        Trial::test(
            "unread_replies_with_large_values_take_bounded_memory",
            deaf::large_values,
        ),
        Trial::test(
            "unread_replies_with_many_small_values_take_bounded_memory",
            deaf::many_small_values,
        ),
        Trial::test("unread_events_take_bounded_memory", deaf::events),
        Trial::test("an_idle_session_takes_little_memory", idle::run),
        Trial::test("connections_leave_file_descriptors_for_the_log", descriptors::run),
        Trial::test("oversized_requests_take_no_memory", oversized::run),
        Trial::test("reply_in_portions_has_a_bound_under_a_memory_limit", long_replies::run),
        Trial::test("all_attacks_at_once", attack::all_at_once),
    ];
    libtest_mimic::run(&arguments, tests).exit_code()
}
