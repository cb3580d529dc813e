//! Lays out help pages so that their examples can be copied.

use clap::Command;

/// Keeps the examples of a command and of its subcommands from being wrapped, because the rest of a wrapped line looks
/// like another command. clap wraps the closing text of a page, but not the text in its template.
pub(crate) fn with_whole_examples(command: Command) -> Command {
    let command = command.mut_subcommands(with_whole_examples);
    let Some(text) = command.get_after_help().map(ToString::to_string) else {
        return command;
    };
    let Some(start) = text.find("Examples:\n") else {
        return command;
    };
    let (examples, rest) = text.split_at(text[start..].find("\n\n").map_or(text.len(), |end| start + end));
    let template =
        format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{{all-args}}\n\n{examples}{{after-help}}");
    // Prose is wrapped to the terminal, so its own line breaks must go. Lists are indented, and keep theirs.
    let paragraphs = rest.trim_start().split("\n\n").map(|text| match text.contains("\n ") {
        true => text.to_owned(),
        false => text.replace('\n', " "),
    });
    let rest = Vec::from_iter(paragraphs).join("\n\n");
    command.help_template(template).after_help(rest)
}
