//! Closes some client connections, so that the clients reconnect and spread out across the ensemble.

use std::sync::Arc;

use serde_json::Value;
use zebu_http::{Request, StatusCode};
use zebu_node::Close;

use super::{Answer, fields};
use crate::base::random::random_seed;
use crate::ops::words::{connections, on_another_thread, wait_for_turn};
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::admin::commands::shed";

/// Maximum size of the request body, which contains only a percentage.
const BODY_BYTES_MAX: usize = 4096;

/// Closes some of the client connections. The request body says what percentage to close, for example `{"percentage":
/// 50}`.
///
/// Source: `Commands.ShedConnectionsCommand` of release 3.10.
pub(super) async fn shed(shared: &Arc<Shared>, mut request: Request) -> Option<Answer> {
    let body = match request.body.read(BODY_BYTES_MAX).await {
        Ok(body) => body,
        Err(error) => return Some(Answer::failure(StatusCode::BAD_REQUEST, error.to_string())),
    };
    let percentage = match percentage(&body) {
        Ok(percentage) => percentage,
        Err(error) => return Some(Answer::failure(StatusCode::BAD_REQUEST, error)),
    };
    let turn = wait_for_turn(&shared.clients.words.listings).await?;
    let count = on_another_thread(turn, shared, move |shared| close(shared, percentage)).await?;
    tracing::info!(
        target: LOG_TARGET,
        count,
        percentage,
        "connections closed by the admin command shed_connections"
    );
    Some(Answer::Fields(fields([
        ("connections_shed", count.into()),
        ("percentage_requested", percentage.into()),
    ])))
}

fn percentage(body: &[u8]) -> Result<u64, &'static str> {
    let body: Value = serde_json::from_slice(body).map_err(|_| "The body has to be JSON: {\"percentage\": 50}")?;
    let percentage = body.get("percentage").ok_or("Missing required field: percentage")?;
    let percentage = percentage.as_u64().filter(|percentage| *percentage <= 100);
    percentage.ok_or("Percentage must be between 0 and 100")
}

/// Closes the given percentage of client connections, and returns how many were closed. Old and new connections are
/// equally likely to be chosen. The clients' sessions stay valid.
fn close(shared: &Shared, percentage: u64) -> u64 {
    let mut count = 0;
    let mut sum = random_seed() % 100;
    connections::for_each(shared, |conn| {
        sum += percentage;
        if sum >= 100 {
            sum -= 100;
            count += 1;
            conn.close(Close::Now);
        }
    });
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentage_is_a_number_from_0_to_100() {
        for (body, expected) in [
            ("{\"percentage\": 0}", Ok(0)),
            ("{\"percentage\":100,\"x\":[]}", Ok(100)),
            ("{\"percentage\": 101}", Err("Percentage must be between 0 and 100")),
            ("{\"percentage\": -1}", Err("Percentage must be between 0 and 100")),
            ("{}", Err("Missing required field: percentage")),
            ("[", Err("The body has to be JSON: {\"percentage\": 50}")),
        ] {
            assert_eq!(percentage(body.as_bytes()), expected, "{body}");
        }
    }
}
