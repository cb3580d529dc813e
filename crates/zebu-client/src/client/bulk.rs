//! Many requests at once: pipelines and transactions.

use std::borrow::Borrow;
use std::iter;

use zebu_proto::ErrorCode;
use zebu_proto::client::{MultiHeader, MultiOp, MultiRequest, Request, response};
use zebu_proto::jute::Reader;

use super::{Client, Pipeline, refusal};
use crate::ClientError;

/// The body of a reply, or the reason for which the server refused.
pub(crate) type Answer = Result<Vec<u8>, ErrorCode>;
/// Why a transaction failed, with the index of the refused operation unless the request as a whole failed.
pub(crate) type TxnFailure = (Option<usize>, ClientError);

impl Client {
    /// Pipelines requests that can be repeated safely, and returns one answer for each. After a lost connection,
    /// continues on the next one for as long as the session lasts.
    pub(crate) fn call_all(&self, requests: &[Request<'_>]) -> Result<Vec<Answer>, ClientError> {
        self.answers(requests.iter().map(|request| (request, None))).collect()
    }

    /// Like [`Client::call_all`], but takes each request only when there is room for it, and yields each answer when it
    /// has arrived. A request comes with the expected size of its reply, if that is known. Stop at the first error.
    pub(crate) fn answers<'r>(
        &self,
        requests: impl Iterator<Item = (impl Borrow<Request<'r>>, Option<usize>)>,
    ) -> impl Iterator<Item = Result<Answer, ClientError>> {
        let (mut pipeline, mut requests) = (Pipeline::repeating(self), requests.fuse());
        iter::from_fn(move || {
            while pipeline.has_room()
                && let Some((request, reply_bytes)) = requests.next()
            {
                pipeline.push_expecting((), request.borrow(), reply_bytes);
            }
            pipeline.pop().map(|((), reply)| answer(reply))
        })
    }

    /// Like [`Client::call_all`], for one request.
    pub(crate) fn call(&self, request: Request<'_>) -> Result<Answer, ClientError> {
        Ok(self.call_all(&[request])?.remove(0))
    }

    /// Waits until reads show all earlier writes, also those whose replies were lost. A read-only server refuses to
    /// sync, which is no error: a client that accepts such a server accepts old data.
    pub(crate) fn catch_up(&self) -> Result<(), ClientError> {
        self.call(Request::Sync { path: Some("/".into()) }).map(drop)
    }

    /// Carries out all operations or none. Never repeats the request.
    pub(crate) fn multi(&self, ops: Vec<MultiOp<'_>>) -> Result<(), TxnFailure> {
        txn_outcome(self.write(&Request::Multi(MultiRequest { ops })))
    }
}

/// Tells a refusal of one request from a failure of the session.
pub(crate) fn answer(reply: Result<Vec<u8>, ClientError>) -> Result<Answer, ClientError> {
    match reply {
        Err(error @ ClientError::Refused(code)) if !error.may_pass() => Ok(Err(code)),
        reply => reply.map(Ok),
    }
}

/// Decodes the reply to a multi request.
pub(crate) fn txn_outcome(reply: Result<Vec<u8>, ClientError>) -> Result<(), TxnFailure> {
    let body = reply.map_err(|error| (None, error))?;
    // A failed transaction has only error results, which look the same for deletes and all other operations.
    let failed = MultiHeader::decode(&mut Reader::new(&body)).and_then(|first| match first.kind {
        -1 => response::deletes(&body),
        _ => Ok(None),
    });
    match failed.map_err(|error| (None, error.into()))? {
        None => Ok(()),
        Some((index, code)) => Err((Some(index), refusal(code))),
    }
}
