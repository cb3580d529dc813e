//! Every source file must be used: a library, program, test, benchmark or example must include it with `mod`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use syn::visit_mut::{self, VisitMut};
use syn::{Expr, ExprLit, Item, ItemMod, Lit, Meta};

use crate::expect_none;
use crate::tree;

#[test]
fn every_source_file_is_reached_by_a_mod() {
    let mut reached = BTreeSet::new();
    let mut folders = Vec::new();
    for package in tree::packages() {
        for root in &package.roots {
            reach(root, Tests::In, &mut reached);
        }
        folders.push(package.folder);
    }
    let mut findings = Vec::new();
    for file in tree::files() {
        let path = tree::root().join(&file);
        let in_package = folders.iter().any(|folder| path.starts_with(folder));
        if path.extension().is_some_and(|extension| extension == "rs") && !reached.contains(&path) {
            let why = if in_package {
                "no `mod` reaches it"
            } else {
                "it lies in no package"
            };
            findings.push(format!("{}: {why}", file.display()));
        }
    }
    expect_none(&findings);
}

/// Returns the source files that belong to the library or program with this root file.
pub(crate) fn reached_from(root: &Path, tests: Tests) -> BTreeSet<PathBuf> {
    let mut reached = BTreeSet::new();
    reach(root, tests, &mut reached);
    reached
}

/// Whether to include modules that exist only in test builds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tests {
    In,
    Out,
}

/// Adds a crate's root file to `reached`, along with every file that it includes through `mod` items. Top-level modules
/// are looked up in the root file's own folder.
fn reach(root: &Path, tests: Tests, reached: &mut BTreeSet<PathBuf>) {
    let folder = root.parent().unwrap().to_path_buf();
    follow(root, &folder, tests, reached);
}

/// Marks `file` as used, then recurses into its submodules, whose files are looked up in `folder`.
fn follow(file: &Path, folder: &Path, tests: Tests, reached: &mut BTreeSet<PathBuf>) {
    // Skip missing files. The compiler reports them, unless a `cfg` attribute excludes the module.
    if file.exists() && reached.insert(file.to_path_buf()) && may_declare_modules(file) {
        let beside = file.parent().unwrap().to_path_buf();
        follow_items(&tree::parse(file).items, &beside, folder, tests, reached);
    }
}

/// Spares the parsing of most files. rustfmt puts each `mod name;` on a line of its own.
fn may_declare_modules(file: &Path) -> bool {
    let text = fs::read_to_string(file).unwrap();
    let mut lines = text
        .match_indices("mod ")
        .filter_map(|(at, _)| text[at..].lines().next());
    lines.any(|rest| rest.contains(';'))
}

/// Finds the `mod` declarations in `items`, and marks their files as used. The files are looked up in `folder`, except
/// that `#[path]` attributes are resolved against the directory `beside`.
fn follow_items(items: &[Item], beside: &Path, folder: &Path, tests: Tests, reached: &mut BTreeSet<PathBuf>) {
    for item in items {
        let Item::Mod(module) = item else { continue };
        if tests == Tests::Out && is_for_tests(item) {
            continue;
        }
        let name = module.ident.to_string();
        match (&module.content, path_attribute(module)) {
            (Some((_, items)), _) => {
                let inner = folder.join(&name);
                follow_items(items, &inner, &inner, tests, reached);
            }
            (None, Some(path)) => {
                let file = beside.join(path);
                let folder = file.parent().unwrap().to_path_buf();
                follow(&file, &folder, tests, reached);
            }
            (None, None) => {
                let flat = folder.join(format!("{name}.rs"));
                let nested = folder.join(&name).join("mod.rs");
                let file = if flat.exists() { flat } else { nested };
                follow(&file, &folder.join(&name), tests, reached);
            }
        }
    }
}

fn path_attribute(module: &ItemMod) -> Option<String> {
    module.attrs.iter().find_map(|attribute| match &attribute.meta {
        Meta::NameValue(pair) if pair.path.is_ident("path") => match &pair.value {
            Expr::Lit(ExprLit {
                lit: Lit::Str(text), ..
            }) => Some(text.value()),
            _ => None,
        },
        _ => None,
    })
}

/// Returns whether an item exists only in test builds.
pub(crate) fn is_for_tests(item: &Item) -> bool {
    let attributes = match item {
        Item::Const(item) => &item.attrs,
        Item::Enum(item) => &item.attrs,
        Item::ExternCrate(item) => &item.attrs,
        Item::Fn(item) => &item.attrs,
        Item::Impl(item) => &item.attrs,
        Item::Macro(item) => &item.attrs,
        Item::Mod(item) => &item.attrs,
        Item::Static(item) => &item.attrs,
        Item::Struct(item) => &item.attrs,
        Item::Trait(item) => &item.attrs,
        Item::Type(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        _ => return false,
    };
    has_cfg_test(attributes)
}

/// Returns whether the attributes include `#[cfg(test)]`, alone or inside `all(..)`.
fn has_cfg_test(attributes: &[syn::Attribute]) -> bool {
    attributes
        .iter()
        .filter(|attribute| attribute.path().is_ident("cfg"))
        .any(|attribute| {
            let Meta::List(list) = &attribute.meta else {
                return false;
            };
            let condition = list.tokens.to_string();
            condition == "test" || condition.starts_with("all (test ,")
        })
}

/// Removes the items that exist only in test builds.
pub(crate) struct WithoutTests;

impl VisitMut for WithoutTests {
    fn visit_file_mut(&mut self, file: &mut syn::File) {
        file.items.retain(|item| !is_for_tests(item));
        visit_mut::visit_file_mut(self, file);
    }

    fn visit_item_mod_mut(&mut self, module: &mut ItemMod) {
        if let Some((_, items)) = &mut module.content {
            items.retain(|item| !is_for_tests(item));
        }
        visit_mut::visit_item_mod_mut(self, module);
    }

    fn visit_item_impl_mut(&mut self, block: &mut syn::ItemImpl) {
        block.items.retain(|item| match item {
            syn::ImplItem::Fn(function) => !has_cfg_test(&function.attrs),
            _ => true,
        });
        visit_mut::visit_item_impl_mut(self, block);
    }
}

#[test]
fn test_only_cfg_conditions_are_recognized() {
    let check = |condition: &str, expected| {
        let item: Item = syn::parse_str(&format!("#[cfg({condition})] mod a {{}}")).unwrap();
        assert_eq!(is_for_tests(&item), expected, "{condition}");
    };
    check("test", true);
    check("all(test, unix)", true);
    check("not(test)", false);
    check("any(test, feature = \"x\")", false);
    check("unix", false);
}
