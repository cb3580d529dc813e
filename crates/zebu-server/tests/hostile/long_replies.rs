//! A client of ClickHouse Keeper's protocol that asks for more than a memory limit leaves room for.

use libtest_mimic::Failed;
use zebu_testkit::client::extensions::results;
use zebu_testkit::client::{Op, Session};

use crate::server::{KEEPER_VARIABLE, MEMORY_VARIABLE, Target};

const LIMIT_BYTES: u64 = 256 << 20;
const BAD_ARGUMENTS: i32 = -8;

pub(crate) fn run() -> Result<(), Failed> {
    let target = Target::start_with(&[(MEMORY_VARIABLE, &LIMIT_BYTES.to_string()), (KEEPER_VARIABLE, "true")]);
    let mut client = Session::new(target.address(), 60_000);
    client.must(&Op::Get("/keeper/feature_flags".into()))?;
    client.create("/a", &[7; 7000]);
    let gets = |count| Op::MultiRead(vec![Op::Get("/a".into()); count]);
    assert_eq!(client.ask(&gets(4000)).err, BAD_ARGUMENTS);
    // A refused request must give its memory back.
    for op in vec![gets(2000); 3] {
        let results = results(&op, &client.ask(&op))?;
        assert_eq!(results.iter().flatten().count(), 2000);
    }
    target.stop();
    Ok(())
}
