//! The output of the `help` command.

use super::spec::{COMMANDS, Spec};

/// Returns the help text for one command, or a list of all commands if `about` is `None` or unknown.
pub(crate) fn text(about: Option<&str>) -> String {
    about.and_then(Spec::find).map_or_else(all, one)
}

fn all() -> String {
    let mut text = String::new();
    for spec in COMMANDS {
        text.push_str(&format!("  {:<21} {}\n", spec.name, spec.about));
    }
    text.push_str("help COMMAND explains a command. Quote arguments that contain blanks: set /a 'two words'");
    text
}

fn one(spec: &Spec) -> String {
    let mut text = format!("{}\n  {}", spec.usage(), spec.about);
    for option in spec.options {
        let name = option.value.map_or_else(
            || format!("-{}", option.name),
            |value| format!("-{} {value}", option.name),
        );
        text.push_str(&format!("\n  {name:<14} {}", option.about));
    }
    for example in spec.examples {
        text.push_str(&format!("\n  > {example}"));
    }
    text
}
