//! An HTTP response, as built by a service.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderName, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderMap, HeaderValue, StatusCode};
use http_body::{Body, Frame, SizeHint};
use tokio::sync::mpsc;

use crate::port::Answering;

/// Maximum number of content bytes passed to the connection at a time.
const PORTION_BYTES: usize = 64 << 10;

/// A response.
#[derive(Debug)]
pub struct Response {
    /// Status code.
    pub status: StatusCode,
    /// Header fields. The server adds the content length and the date.
    pub headers: HeaderMap,
    /// The response content. For a `HEAD` request, the server sends the same header fields but omits the content.
    pub content: Content,
}

/// Response content.
#[derive(Debug)]
pub enum Content {
    /// The whole content.
    Whole(Bytes),
    /// Content chunks, each sent as soon as it arrives, and the total length if known.
    ///
    /// The content ends when the channel's sender is dropped. If the sender reports an error, the connection is closed,
    /// so the client can tell that the content is incomplete. If the length is unknown, the sender must report every
    /// failure explicitly: simply dropping the sender would make truncated content look complete.
    Portions(mpsc::Receiver<io::Result<Bytes>>, Option<u64>),
}

impl Response {
    /// Creates a response with this content.
    #[must_use]
    pub fn text(status: StatusCode, content_type: &'static str, content: impl Into<Bytes>) -> Self {
        Self::empty(status)
            .with(CONTENT_TYPE, HeaderValue::from_static(content_type))
            .with_content(Content::Whole(content.into()))
    }

    /// Creates a response with an empty body. Sets `X-Content-Type-Options: nosniff`, so that browsers do not guess the
    /// content type if a body is added later.
    #[must_use]
    pub fn empty(status: StatusCode) -> Self {
        let headers = HeaderMap::from_iter([(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"))]);
        Self {
            status,
            headers,
            content: Content::Whole(Bytes::new()),
        }
    }

    /// Sets a header field.
    #[must_use]
    pub fn with(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    /// Replaces the content.
    #[must_use]
    pub fn with_content(mut self, content: Content) -> Self {
        self.content = content;
        self
    }
}

/// Response content that is being sent.
pub(crate) struct Outgoing {
    content: Content,
    /// Keeps the connection from counting as idle until the content has been sent. The server may close idle
    /// connections to make room for new ones.
    _answering: Answering,
}

impl Outgoing {
    pub(crate) const fn new(content: Content, answering: Answering) -> Self {
        Self {
            content,
            _answering: answering,
        }
    }
}

impl Body for Outgoing {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match &mut self.content {
            Content::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            // Send the body in small chunks. A connection counts as idle as soon as its last chunk has been buffered.
            // With one large chunk, it would look idle while most of the body was still unsent.
            Content::Whole(bytes) => {
                let length = bytes.len().min(PORTION_BYTES);
                Poll::Ready(Some(Ok(Frame::data(bytes.split_to(length)))))
            }
            Content::Portions(portions, _) => portions
                .poll_recv(cx)
                .map(|portion| portion.map(|portion| portion.map(Frame::data))),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.content, Content::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Content::Portions(_, Some(bytes)) => SizeHint::with_exact(*bytes),
            Content::Portions(_, None) => SizeHint::default(),
        }
    }
}
