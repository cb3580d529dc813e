//! Keeps passwords out of the history and of error messages.

use zebu_client::ServersError;
use zebu_proto::Acl;

use super::{Command, Parsed, Surplus, UsageError};
use crate::commands::shell::spec::{Spec, Verb};
use crate::commands::shell::words::{self, Word};
use crate::common::acl;

/// Returns whether a line may contain a password or its hash.
pub(crate) fn is_in_line(line: &[u8]) -> bool {
    let unquoted = || {
        let parts = line.split(|byte| byte.is_ascii_whitespace() || b"'\"".contains(byte));
        Vec::from_iter(
            parts
                .filter(|part| !part.is_empty())
                .map(|part| Word::plain(part.into())),
        )
    };
    is_in(&words::split(line).unwrap_or_else(|_| unquoted()))
}

/// Returns whether a command may contain a password or its hash. The fields of a valid command are known. In an invalid
/// one, any word may be meant for such a field.
pub(crate) fn is_in(words: &[Word]) -> bool {
    let has_hash = |acl: &[Acl]| acl.iter().any(|entry| entry.id.without_secret() != entry.id.id);
    let is_add_auth = |word: &Word| Spec::find(&word.text).is_some_and(|spec| spec.verb == Verb::AddAuth);
    match Command::read_openly(words, Surplus::Refused).map(|parsed| parsed.map(|parsed| parsed.command)) {
        Ok(Some(Command::AddAuth { .. })) | Err(UsageError::Servers(ServersError::Url)) => true,
        Ok(Some(Command::SetAcl { acl, .. })) => has_hash(&acl),
        // Without data, an ACL stands in its place.
        Ok(Some(Command::Create(create))) => {
            has_hash(&create.acl)
                || words
                    .iter()
                    .any(|word| word.text.starts_with("auth:") && acl::has_secret(&word.text))
        }
        Ok(Some(Command::Transfer(transfer))) => transfer.acl.as_deref().is_some_and(has_hash),
        Ok(Some(Command::EditAcl(_) | Command::Survey(_))) => {
            let has_login = |word: &Word| ["digest:", "auth:"].iter().any(|scheme| word.text.contains(scheme));
            words.iter().any(|word| has_login(word) && acl::has_secret(&word.text))
        }
        Ok(_) => false,
        Err(_) => words
            .iter()
            .any(|word| is_add_auth(word) || word.text == "digest" || acl::has_secret(&word.text)),
    }
}

/// Replaces the remark or the error about a command with a password, if it could repeat a word.
pub(super) fn hide(words: &[Word], outcome: Result<Option<Parsed>, UsageError>) -> Result<Option<Parsed>, UsageError> {
    match outcome {
        Ok(Some(Parsed {
            command,
            remark: Some(_),
        })) if is_in(words) => {
            let remark = Some("the last words are ignored; text with blanks needs quotes: 'a b'".to_owned());
            Ok(Some(Parsed { command, remark }))
        }
        Err(UsageError::Command(_) | UsageError::Missing { .. } | UsageError::Acl(_) | UsageError::Servers(_)) => {
            outcome
        }
        Err(_) if is_in(words) => Err(UsageError::Secret),
        outcome => outcome,
    }
}
