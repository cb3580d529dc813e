//! `zebu word`: sends a single four-letter command. This is useful for scripts on machines without `nc`.

use std::io;
use std::process::ExitCode;

use clap::Args;
use zebu_client::words;

use crate::common::exit_codes::{Failure, fail};
use crate::common::options;
use crate::common::output;
use crate::common::protection::ProtectionOptions;
use crate::common::servers::{Named, ServerOption};

/// Send a four-letter word to a server, and print the answer.
#[derive(Args)]
#[command(after_help = "Examples:
  zebu word ruok                    # check that the local server is running
  zebu word srvr zk1:2181
  zebu word mntr zk1:2181 | grep zk_server_state
  zebu word srvr zk1:2281 --trust-store ca.pem --key-store me.pem

The exit code is 0 if the server answers. It is 1 if the server cannot be reached, does not serve clients, or does not
allow the word. Invalid arguments give exit code 2.")]
pub(crate) struct Word {
    /// The four-letter word to send. The server answers only the words that its setting 4lw.commands.whitelist allows.
    word: String,
    /// The server to ask, which you can also give with --server.
    #[arg(value_name = "HOST:PORT", conflicts_with = "servers")]
    address: Option<String>,
    #[command(flatten)]
    server: ServerOption,
    /// Time limit for the answer. A number alone means milliseconds.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = options::timeout_ms(options::ANSWER_MS_MAX))]
    timeout: u32,
    #[command(flatten)]
    protection: ProtectionOptions,
}

impl Word {
    pub(crate) fn run(&self) -> ExitCode {
        match self.answer() {
            Ok(text) => output::conclude(&text, u8::from(words::is_refusal(&String::from_utf8_lossy(&text)))),
            Err(failure) => fail(failure.code, failure.text),
        }
    }

    fn answer(&self) -> Result<Vec<u8>, Failure> {
        if self.word.len() != 4 {
            let text = format!("{:?} is not a four-letter word", self.word);
            return Err(Failure::of_arguments(text));
        }
        let named = self.address.as_deref().map(Named::typed);
        let server = &named.unwrap_or_else(|| self.server.or_local(&self.protection)).only()?;
        let ask = self.protection.ask_without_login(self.timeout)?;
        // If TLS is off, suggest turning it on in error messages. Sending plaintext to a TLS port results in a timeout
        // or a closed connection, which gives the user no clue about the cause.
        let hint = match ask.protection.tls {
            None => ". A port for TLS needs --trust-store",
            Some(_) => "",
        };
        let answer = ask.send(server, &self.word).map_err(|error| {
            let hint = if error.kind() == io::ErrorKind::TimedOut {
                hint
            } else {
                ""
            };
            Failure::of_server(format!("{server} does not answer {}: {error}{hint}", self.word))
        })?;
        // An empty response is an error, except for `hash`: the server may not have recorded any digests yet.
        if answer.is_empty() && self.word != "hash" {
            return Err(Failure::of_server(format!(
                "{server} closed the connection without an answer to {}{hint}",
                self.word
            )));
        }
        Ok(answer)
    }
}
