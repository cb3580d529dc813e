//! Tests the bounds of a pipeline, and what it sends after a lost connection.

use super::*;

fn delete(number: usize) -> Request<'static> {
    let (path, version) = (format!("/{number}").into(), -1);
    Request::Delete { path, version }
}

fn path_of(body: &[u8]) -> String {
    response::path(body).unwrap()
}

#[test]
fn nothing_overtakes_a_lost_write_on_the_next_connection() {
    const SENT: usize = 4;
    for answered in 0..SENT {
        let server = FakeServer::start(vec![
            Box::new(move |mut peer| {
                peer.welcome(5000);
                let xids = Vec::from_iter((0..=SENT).map(|_| peer.read_request().0));
                xids[..=answered].iter().for_each(|xid| peer.reply(*xid, 1, 0, b""));
            }),
            Box::new(|mut peer| {
                peer.welcome(5000);
                let (xid, op, _) = peer.read_request();
                assert_eq!(op, OpCode::Sync);
                peer.reply(xid, 1, 0, b"\0\0\0\0");
            }),
        ]);
        let (client, events) = server.client(5000);
        let mut pipeline = Pipeline::new(&client);
        (0..=SENT).for_each(|number| pipeline.push(number, &delete(number)));
        assert!(matches!(pipeline.pop(), Some((0, Ok(_)))));
        // The caller has not seen the loss yet, and the session is back.
        events
            .iter()
            .filter(|event| *event == Event::State(SessionState::Connected))
            .nth(1);
        pipeline.push(SENT + 1, &delete(SENT + 1));
        while let Some((number, reply)) = pipeline.pop() {
            match reply {
                Ok(_) => assert!(number <= answered),
                Err(ClientError::NotConnected(_)) => assert_eq!(number, SENT + 1),
                Err(error) => assert!(error.is_in_doubt() && (answered + 1..=SENT).contains(&number)),
            }
        }
        client.sync("/").unwrap();
        server.thread.join().unwrap();
    }
}

#[test]
fn repeatable_requests_continue_with_the_first_unanswered_one() {
    // Each connection answers one request, with its path.
    let answer_one = |unanswered: usize| -> Step {
        Box::new(move |mut peer| {
            peer.welcome(5000);
            let requests = Vec::from_iter((0..unanswered).map(|_| peer.read_request()));
            peer.reply(requests[0].0, 1, 0, &requests[0].2);
        })
    };
    let server = FakeServer::start((1..=3).rev().map(answer_one).collect());
    let (client, _events) = server.client(5000);
    let answers = client.call_all(&[0, 1, 2].map(delete)).unwrap();
    let paths = answers.into_iter().map(|answer| path_of(&answer.unwrap()));
    assert_eq!(Vec::from_iter(paths), ["/0", "/1", "/2"]);
}

#[test]
fn window_is_bounded_by_count_by_requests_and_by_replies() {
    let (client, _events) = FakeServer::start(Vec::new()).client(5000);
    let fitting = |request: &Request<'_>, reply_bytes| {
        let mut pipeline = Pipeline::new(&client);
        (0..).find(|_| {
            pipeline.push_expecting((), request, reply_bytes);
            !pipeline.has_room()
        })
    };
    let (path, data) = (Cow::from("/a"), Some(&[0; 4000][..]));
    let get = Request::GetData {
        path: path.clone(),
        watch: false,
    };
    assert!(fitting(&delete(0), None) < Some(250), "a Java follower's throttle");
    assert!(fitting(&Request::SetData { path, data, version: 0 }, None) < Some(70));
    assert!(fitting(&get, None) < Some(3));
    assert!(fitting(&get, Some(1_000_000)) < Some(3));
}
