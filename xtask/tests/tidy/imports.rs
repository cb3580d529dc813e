//! The server's top-level modules form layers, so each module can be understood without reading the modules that use
//! it.

use std::collections::{BTreeMap, BTreeSet};

use syn::{Item, UseTree};

use crate::{expect_none, modules, tree};

#[test]
fn server_modules_have_no_import_cycles() {
    let source = tree::root().join("crates/zebu-server/src");
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in modules::reached_without_tests(&source.join("lib.rs")) {
        let relative = file.strip_prefix(&source).unwrap().with_extension("");
        let module = relative.iter().next().unwrap().to_str().unwrap().to_owned();
        for item in tree::parse(&file).items {
            if let Item::Use(import) = &item
                && let UseTree::Path(path) = &import.tree
                && path.ident == "crate"
                && !modules::is_for_tests(&item)
            {
                let others = first_names(&path.tree).into_iter().filter(|name| *name != module);
                imports.entry(module.clone()).or_default().extend(others);
            }
        }
    }
    assert!(imports["server"].contains("shared"), "the imports were not found");
    // Repeatedly remove modules that have no imports or no importers. If any modules remain, there is a cycle.
    while let Some((outside, _)) = imports.iter().find(|(module, used)| {
        !used.iter().any(|other| imports.contains_key(other)) || !imports.values().any(|used| used.contains(*module))
    }) {
        imports.remove(&outside.clone());
    }
    let finding = |module| format!("crates/zebu-server/src/{module}: part of a circle of imports");
    expect_none(&imports.keys().map(finding).collect::<Vec<_>>());
}

/// Returns the first segment of each path in an import.
fn first_names(import: &UseTree) -> Vec<String> {
    match import {
        UseTree::Path(path) => vec![path.ident.to_string()],
        UseTree::Name(name) => vec![name.ident.to_string()],
        UseTree::Rename(rename) => vec![rename.ident.to_string()],
        UseTree::Group(group) => group.items.iter().flat_map(first_names).collect(),
        UseTree::Glob(_) => Vec::new(),
    }
}
