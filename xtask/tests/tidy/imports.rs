//! The server's folders form layers, and so do the modules in each folder. Each can therefore be understood without
//! reading those that use it.

use std::collections::BTreeSet;

use syn::visit_mut::{self, VisitMut};
use syn::{Item, UseTree};

use crate::{expect_none, modules, tree};

/// The top-level modules of `zebu-server`. Each may import only those after it.
const LAYERS: [&str; 11] = [
    "server",
    "clients",
    "ensemble",
    "ops",
    "node",
    "storage",
    "state",
    "connection",
    "telemetry",
    "base",
    "config",
];

/// A module and an item that it names, both as paths from the root of the crate.
type Import = (Vec<String>, Vec<String>);

#[test]
fn server_folders_import_only_those_below_them() {
    expect_none(&against_the_order(&imports_of_server()));
}

#[test]
fn modules_of_a_server_folder_have_no_import_cycles() {
    expect_none(&in_cycles(&imports_of_server()));
}

#[test]
fn wrong_imports_are_found() {
    let imports = |module: &str, code| imports_of(module.split("::"), syn::parse_file(code).unwrap());
    for (code, findings) in [
        ("use crate::base::clock;", 0),
        ("#[cfg(test)] mod tests { use crate::Server; }", 0),
        ("use crate::Server;", 1),
        ("use crate::{base::clock, ops::words};", 1),
        ("fn f() { super::super::ops::words::f() }", 1),
    ] {
        assert_eq!(against_the_order(&imports("state::a", code)).len(), findings, "{code}");
    }
    let there = imports("state::a", "use super::b::B;");
    let back = imports("state::b::inner", "use crate::state::{a, c};");
    expect_none(&in_cycles(&there));
    assert_eq!(in_cycles(&[there, back].concat()).len(), 2);
}

fn against_the_order(imports: &[Import]) -> Vec<String> {
    let layer = |path: &[String]| {
        LAYERS
            .iter()
            .position(|layer| path.first().is_some_and(|name| name == layer))
    };
    imports
        .iter()
        .filter(|(from, to)| layer(from).zip(layer(to)).is_none_or(|(from, to)| to < from))
        .map(|(from, to)| format!("zebu-server: {} may not use {}", from.join("::"), to.join("::")))
        .collect()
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

fn imports_of_server() -> Vec<Import> {
    let source = tree::root().join("crates/zebu-server/src");
    let root = source.join("lib.rs");
    let mut imports = Vec::new();
    for file in modules::reached_without_tests(&root)
        .iter()
        .filter(|file| **file != root)
    {
        let relative = file.strip_prefix(&source).unwrap().with_extension("");
        let module = relative.iter().map(|name| name.to_str().unwrap());
        imports.extend(imports_of(module.filter(|name| *name != "mod"), tree::parse(file)));
    }
    assert!(imports.len() > 100, "the imports were not found");
    imports
}

fn imports_of<'a>(module: impl Iterator<Item = &'a str>, mut file: syn::File) -> Vec<Import> {
    let mut collector = Collector {
        module: module.map(str::to_owned).collect(),
        imports: Vec::new(),
    };
    collector.visit_file_mut(&mut file);
    collector.imports
}

/// Collects the paths outside tests that begin with `crate` or `super`.
struct Collector {
    module: Vec<String>,
    imports: Vec<Import>,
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
        if modules::is_for_tests(item) {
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

    /// The path in `pub(crate)` is not an import.
    fn visit_visibility_mut(&mut self, _: &mut syn::Visibility) {}
}
