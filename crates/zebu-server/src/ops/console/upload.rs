//! Imports a file that `export` or a download has written.

use std::sync::Arc;

use zebu_client::subtree::import::{self, Lines};
use zebu_client::subtree::{Node, Subtree};
use zebu_http::{BodyError, Request};
use zebu_tree::is_too_deep;

use super::body::{self, Missed};
use super::caller::Caller;
use super::own_client::OwnClient;
use super::plans::{Writing, too_large};
use super::walk::Limits;
use super::{Answer, Console, Refusal, nodes, while_holding};
use crate::state::shared::Shared;

/// Handles `POST subtree`. The body is the file. Parameters: `path` for another root than the file's, and those of [`Writing`].
pub(super) async fn upload(shared: &Arc<Shared>, console: &Console, caller: Caller, mut request: Request) -> Answer {
    let target = request.parameter("path").map(|_| nodes::path_of(&request));
    let target = target.transpose()?.map(str::to_owned);
    let writing = Writing::parse(&request)?;
    let (own, limits) = (OwnClient::new(shared, console, caller)?, Limits::of(shared));
    let file = match body::receive(shared, &mut request, limits.bytes).await {
        Err(Missed::Body(BodyError::TooLong(_))) => return Err(too_large("The file has", limits)),
        arrived => arrived?,
    };
    let room = limits.reserve(shared, console).await;
    while_holding(room, shared, move |shared| {
        let (nodes, warning) = read(file.bytes(), target.as_deref(), limits)?;
        drop(file);
        writing.perform(shared, &own, Subtree::new(nodes), Vec::from_iter(warning), &|_| Ok(()))
    })
    .await
}

/// Returns at least one node, and a warning about the file.
fn read(file: &[u8], target: Option<&str>, limits: Limits) -> Result<(Vec<Node>, Option<String>), Refusal> {
    let (mut nodes, mut without_data) = (Vec::new(), 0);
    let mut take = |node, states_data: bool| {
        without_data += usize::from(!states_data);
        nodes.push(node);
    };
    let room = limits.room_bytes as u64 / 2;
    let parsed = Lines::open(file, room).and_then(|lines| import::parse(lines, room, is_too_deep, &mut take));
    parsed.map_err(|why| Refusal::bad_parameter(format!("The file cannot be imported: {why}.")))?;
    let Some(root) = nodes.first().map(|root| root.path.clone()) else {
        return Err(Refusal::bad_parameter("The file has no znodes."));
    };
    let target = target.unwrap_or(&root);
    if target.len().saturating_sub(root.len()).saturating_mul(nodes.len()) > limits.bytes {
        return Err(too_large("The new paths have", limits));
    }
    let nodes = nodes.into_iter().map(|node| node.rebased(&root, target)).collect();
    let warning = (without_data > 0).then(|| format!("records without \"data\" get null data: {without_data}"));
    Ok((nodes, warning))
}
