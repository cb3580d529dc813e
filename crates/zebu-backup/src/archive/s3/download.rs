//! Reads an object, and continues where a connection has broken.

use futures_executor::{block_on, block_on_stream};
use object_store::path::Path;
use object_store::{Attribute, GetOptions, GetRange, ObjectStore as _};

use super::Client;
use super::failure::Failure;
use crate::archive::ArchiveError;

/// Receives the pieces of an object with their offsets. The offset returns to 0 if the object was replaced.
pub(super) type Sink<'s> = &'s mut dyn FnMut(u64, &[u8]) -> Result<(), ArchiveError>;

/// What has arrived of an object.
#[derive(Default)]
pub(super) struct Download {
    pub(super) bytes: u64,
    pub(super) tag: Option<String>,
    /// The highest value that `bytes` has had. Only an attempt that raises it is progress.
    bytes_max: u64,
}

enum Step {
    Complete,
    Missing,
    /// The connection broke after some progress.
    Interrupted,
    SinkFailed(ArchiveError),
}

impl Client {
    /// Returns `None` only if the store itself says that the object does not exist.
    pub(super) fn download(&self, key: &str, sink: Sink<'_>) -> Result<Option<Download>, ArchiveError> {
        let mut download = Download::default();
        loop {
            // The library would continue too, but only a few times for a whole object, however large.
            let step = self.retry("read", key, |path| {
                let before = download.bytes_max;
                let mut step = self.receive(path, &mut download, sink);
                if let Err(failure) = &step {
                    if self.is_missing(path, failure)? {
                        return Ok(Step::Missing);
                    } else if failure.answer() == (403, "AccessDenied") {
                        // The object may have been created between the refusal and the list.
                        step = self.receive(path, &mut download, sink);
                    }
                }
                match step {
                    Err(Failure::Broken(_)) if download.bytes_max > before && download.tag.is_some() => {
                        Ok(Step::Interrupted)
                    }
                    step => step,
                }
            })?;
            match step {
                Step::Complete => return Ok(Some(download)),
                Step::Missing => return Ok(None),
                Step::Interrupted => {}
                Step::SinkFailed(error) => return Err(error),
            }
        }
    }

    fn receive(&self, path: &Path, download: &mut Download, sink: Sink<'_>) -> Result<Step, Failure> {
        let get = |range: Option<GetRange>| {
            block_on(self.store.get_opts(path, GetOptions::default().with_range(range))).map_err(Failure::from)
        };
        let can_continue = download.bytes > 0 && download.tag.is_some();
        let answer = match can_continue.then(|| get(Some(GetRange::Offset(download.bytes)))) {
            Some(Ok(rest)) if rest.meta.e_tag == download.tag => rest,
            Some(Err(failure)) if failure.is_transient() && !matches!(failure, Failure::Foreign(_)) => {
                return Err(failure);
            }
            // The first attempt, an object that was replaced, or a store without ranges.
            _ => get(None)?,
        };
        (download.bytes, download.tag) = (answer.range.start, answer.meta.e_tag.clone());
        let kind = answer.attributes.get(&Attribute::ContentType);
        let is_page = kind.is_some_and(|kind| kind.starts_with("text/html"));
        let stated_bytes = Some(answer.meta.size).filter(|bytes| *bytes > 0 && download.tag.is_some() && !is_page);
        for piece in block_on_stream(answer.into_stream()) {
            let piece = piece?;
            if let Err(error) = sink(download.bytes, &piece) {
                return Ok(Step::SinkFailed(error));
            }
            download.bytes += piece.len() as u64;
            download.bytes_max = download.bytes_max.max(download.bytes);
        }
        // An answer without a length may be cut short, and one without a tag may be a proxy's own page.
        let expected = match stated_bytes {
            Some(bytes) => Some(bytes),
            None => self.listed_bytes(path)?,
        };
        match expected {
            Some(bytes) if bytes == download.bytes => Ok(Step::Complete),
            Some(bytes) if bytes > download.bytes && download.tag.is_some() && !is_page => {
                Err(Failure::Broken("the answer ends before the object".to_owned()))
            }
            _ => {
                download.tag = None;
                Err(Failure::Foreign("its length is not that of the object".to_owned()))
            }
        }
    }
}
