//! The folders of the larger crates form layers, and commands and suites stand alone. Each part can therefore be
//! understood without reading those that use it, or those beside it.

use std::collections::BTreeSet;

use proc_macro2::{TokenStream, TokenTree};
use syn::visit_mut::{self, VisitMut};
use syn::{Item, UseTree};

use crate::modules::{self, Tests};
use crate::{expect_none, tree};

/// Packages and their top-level modules. Each module may import only those after it.
const LAYERS: [(&str, &str); 4] = [
    (
        SERVER,
        "server clients ensemble ops node storage state connection telemetry base config",
    ),
    // `Cli` is the parser in `main.rs`, from which the man pages and completions are made.
    (CLI, "commands Cli common allocator"),
    (XTASK, "runner steps suites tasks harness"),
    ("crates/zebu-config", "image load sources table model"),
];
const SERVER: &str = "crates/zebu-server";
const CLI: &str = "crates/zebu-cli";
const XTASK: &str = "xtask";
/// The top-level module of the commands, and the length of a command's path: `commands::status`.
const COMMANDS: (&str, usize) = ("commands", 2);
/// The same for suites, which lie in groups: `suites::faults::chaos`.
const SUITES: (&str, usize) = ("suites", 3);

/// A module and an item that it names, both as paths from the root of the crate.
type Import = (Vec<String>, Vec<String>);

#[test]
#[ignore = "long form: parses four large crates"]
fn folders_import_only_those_below_them() {
    for (package, layers) in LAYERS {
        expect_none(&against_the_order(layers, &imports_in(package, Tests::Out)));
    }
}

#[test]
fn modules_of_a_server_folder_have_no_import_cycles() {
    expect_none(&in_cycles(&imports_in(SERVER, Tests::Out)));
}

#[test]
fn no_command_imports_a_command() {
    expect_none(&between_peers(COMMANDS, &imports_in(CLI, Tests::In)));
}

#[test]
fn no_suite_imports_a_suite() {
    expect_none(&between_peers(SUITES, &imports_in(XTASK, Tests::In)));
}

#[test]
fn imports_between_commands_or_suites_are_found() {
    for (peers, module, code, findings) in [
        (
            COMMANDS,
            "commands::a::x",
            "use super::y; use crate::{commands::a::z, common::b};",
            0,
        ),
        (COMMANDS, "commands", "use crate::commands::a;", 0),
        (COMMANDS, "commands::a", "use super::b::B;", 1),
        (COMMANDS, "commands::a", "use super::*;", 1),
        (COMMANDS, "commands::a", "use crate::commands as all;", 1),
        (COMMANDS, "commands::a", "use crate::*;", 1),
        (COMMANDS, "commands::a::x", "fn f() { crate::commands::b::f() }", 1),
        (COMMANDS, "commands::a", "fn f() { assert!(g(super::b::f()), 1) }", 1),
        (
            COMMANDS,
            "commands::a",
            "#[cfg(test)] mod tests { use super::super::b; }",
            1,
        ),
        (
            SUITES,
            "suites::java::a::x",
            "use crate::{harness::b, suites::java::a::y};",
            0,
        ),
        (SUITES, "suites::java::a", "use super::b;", 1),
        (SUITES, "suites::java::a", "use crate::suites::faults::a;", 1),
    ] {
        let imports = imports_of(module.split("::"), syn::parse_file(code).unwrap(), Tests::In);
        assert_eq!(between_peers(peers, &imports).len(), findings, "{module}: {code}");
    }
}

#[test]
fn wrong_imports_are_found() {
    let imports = |module: &str, code| imports_of(module.split("::"), syn::parse_file(code).unwrap(), Tests::Out);
    for (code, findings) in [
        ("use crate::base::clock;", 0),
        ("#[cfg(test)] mod tests { use crate::Server; }", 0),
        ("use crate::Server;", 1),
        ("use crate::{base::clock, ops::words};", 1),
        ("fn f() { super::super::ops::words::f() }", 1),
    ] {
        assert_eq!(
            against_the_order(LAYERS[0].1, &imports("state::a", code)).len(),
            findings,
            "{code}"
        );
    }
    let there = imports("state::a", "use super::b::B;");
    let back = imports("state::b::inner", "use crate::state::{a, c};");
    expect_none(&in_cycles(&there));
    assert_eq!(in_cycles(&[there, back].concat()).len(), 2);
}

fn against_the_order(layers: &str, imports: &[Import]) -> Vec<String> {
    let layer = |path: &[String]| {
        layers
            .split(' ')
            .position(|layer| path.first().is_some_and(|name| name == layer))
    };
    let is_wrong = |(from, to): &&Import| layer(from).zip(layer(to)).is_none_or(|(from, to)| to < from);
    imports.iter().filter(is_wrong).map(finding).collect()
}

/// A peer may name nothing in `top` but itself, and not the whole crate either, through which it could reach the others.
fn between_peers((top, length): (&str, usize), imports: &[Import]) -> Vec<String> {
    let is_wrong = |(from, to): &&Import| {
        let peer = from.get(..length).filter(|peer| peer[0] == top);
        peer.is_some_and(|peer| to.first().is_none_or(|name| name == top) && !to.starts_with(peer))
    };
    imports.iter().filter(is_wrong).map(finding).collect()
}

fn finding((from, to): &Import) -> String {
    format!("{} may not use crate::{}", from.join("::"), to.join("::"))
}

fn in_cycles(imports: &[Import]) -> Vec<String> {
    let mut edges: BTreeSet<_> = imports
        .iter()
        .filter_map(|(from, to)| Some((from.get(..2)?.join("::"), to.get(..2)?.join("::"))))
        .filter(|(from, to)| from != to)
        .collect();
    // Repeatedly remove modules that have no imports or no importers. If any modules remain, there is a cycle.
    loop {
        let count = edges.len();
        let (importers, imported): (BTreeSet<_>, BTreeSet<_>) = edges.iter().cloned().unzip();
        edges.retain(|(from, to)| imported.contains(from) && importers.contains(to));
        if edges.len() == count {
            let finding = |(from, to)| format!("zebu-server: {from} uses {to} in a circle of imports");
            return edges.into_iter().map(finding).collect();
        }
    }
}

fn imports_in(package: &str, tests: Tests) -> Vec<Import> {
    let source = tree::root().join(package).join("src");
    let root = source.join(if package == CLI { "main.rs" } else { "lib.rs" });
    let mut imports = Vec::new();
    for file in modules::reached_from(&root, tests).iter().filter(|file| **file != root) {
        let relative = file.strip_prefix(&source).unwrap().with_extension("");
        let module = relative.iter().map(|name| name.to_str().unwrap());
        imports.extend(imports_of(
            module.filter(|name| *name != "mod"),
            tree::parse(file),
            tests,
        ));
    }
    assert!(imports.len() > 50, "the imports of {package} were not found");
    imports
}

fn imports_of<'a>(module: impl Iterator<Item = &'a str>, mut file: syn::File, tests: Tests) -> Vec<Import> {
    let mut collector = Collector {
        module: module.map(str::to_owned).collect(),
        imports: Vec::new(),
        tests,
    };
    collector.visit_file_mut(&mut file);
    collector.imports
}

/// Collects the paths that begin with `crate` or `super`.
struct Collector {
    module: Vec<String>,
    imports: Vec<Import>,
    tests: Tests,
}

impl Collector {
    fn add(&mut self, path: &[String]) {
        let ups = path.iter().take_while(|name| *name == "super").count();
        let item = match path {
            [first, rest @ ..] if first == "crate" => rest.to_vec(),
            _ if ups > 0 => [&self.module[..self.module.len() - ups], &path[ups..]].concat(),
            _ => return,
        };
        self.imports.push((self.module.clone(), item));
    }

    /// Adds the paths among the arguments of a macro, which are only tokens.
    fn add_tokens(&mut self, tokens: TokenStream) {
        let (mut path, mut colons) = (Vec::new(), 0);
        for token in tokens {
            if matches!(&token, TokenTree::Punct(mark) if mark.as_char() == ':') {
                colons += 1;
            } else if std::mem::take(&mut colons) != 2 {
                self.add(&std::mem::take(&mut path));
            }
            match token {
                TokenTree::Ident(name) => path.push(name.to_string()),
                TokenTree::Group(group) => self.add_tokens(group.stream()),
                _ => {}
            }
        }
        self.add(&path);
    }

    fn add_tree(&mut self, prefix: &[String], import: &UseTree) {
        let with = |name: &syn::Ident| [prefix, &[name.to_string()]].concat();
        match import {
            UseTree::Path(path) => self.add_tree(&with(&path.ident), &path.tree),
            UseTree::Name(name) => self.add(&with(&name.ident)),
            UseTree::Rename(rename) => self.add(&with(&rename.ident)),
            UseTree::Group(group) => group.items.iter().for_each(|item| self.add_tree(prefix, item)),
            UseTree::Glob(_) => self.add(prefix),
        }
    }
}

impl VisitMut for Collector {
    fn visit_item_mut(&mut self, item: &mut Item) {
        if self.tests == Tests::Out && modules::is_for_tests(item) {
            return;
        }
        match item {
            Item::Use(import) => self.add_tree(&[], &import.tree),
            Item::Mod(inner) => {
                self.module.push(inner.ident.to_string());
                visit_mut::visit_item_mod_mut(self, inner);
                self.module.pop();
            }
            _ => visit_mut::visit_item_mut(self, item),
        }
    }

    fn visit_path_mut(&mut self, path: &mut syn::Path) {
        let names: Vec<_> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        self.add(&names);
        visit_mut::visit_path_mut(self, path);
    }

    fn visit_macro_mut(&mut self, call: &mut syn::Macro) {
        self.visit_path_mut(&mut call.path);
        self.add_tokens(call.tokens.clone());
    }

    /// The path in `pub(crate)` is not an import.
    fn visit_visibility_mut(&mut self, _: &mut syn::Visibility) {}
}
