//! Limits the conditions of a function. A function with many `&&` and `||` is a table that has not been written yet.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use proc_macro2::{Spacing, TokenStream, TokenTree};
use quote::ToTokens as _;
use syn::visit_mut::{self, VisitMut};

use crate::modules::{self, Tests, WithoutTests};
use crate::{expect_none, tree};

/// Maximum number of `&&` and `||` in one function, with its closures. Tests have no limit.
const OPERATORS_MAX: usize = 10;

/// The functions that were written before the limit, by file, with their number of operators. Nothing is added here, and
/// no number is raised.
#[rustfmt::skip]
const ABOVE_THE_LIMIT: &[(&str, &str, usize)] = &[
    ("crates/zebu-backup/src/save/origin.rs", "Comparison::check_tree", 14),
    ("crates/zebu-cli/src/commands/enter.rs", "Enter::prepare", 12),
    ("crates/zebu-config/src/image/mod.rs", "Plan::new", 20),
    ("crates/zebu-member/src/rules/ancestry.rs", "Sample::compare", 12),
];

/// The number of operators, by file and name of the function.
type Counts = BTreeMap<(String, String), usize>;

#[test]
fn functions_have_few_conditions() {
    let mut counts = Counts::new();
    for package in tree::packages() {
        let roots = package.roots.iter();
        for root in roots.filter(|root| root.starts_with(package.folder.join("src"))) {
            let files = modules::reached_from(root, Tests::Out).into_iter();
            for file in files.filter(|file| may_exceed_the_limit(file)) {
                let functions = functions_above_the_limit(tree::parse(&file)).into_iter();
                counts.extend(functions.map(|(name, count)| ((tree::shown(&file), name), count)));
            }
        }
    }
    expect_none(&compare(counts, ABOVE_THE_LIMIT));
}

/// Spares the parsing of most files.
fn may_exceed_the_limit(file: &Path) -> bool {
    let text = fs::read_to_string(file).unwrap();
    text.matches("&&").count() + text.matches("||").count() > OPERATORS_MAX
}

/// Also reports entries that are too generous, so that the list can only shrink.
fn compare(mut counts: Counts, listed: &[(&str, &str, usize)]) -> Vec<String> {
    let mut findings = Vec::new();
    for &(file, name, allowed) in listed {
        let finding = match counts.remove(&(file.to_owned(), name.to_owned())) {
            None => "is gone or within the limit: remove it from ABOVE_THE_LIMIT".to_owned(),
            Some(count) if count < allowed => format!("has only {count} `&&` and `||`: lower it in ABOVE_THE_LIMIT"),
            Some(count) if count > allowed => format!("has grown from {allowed} to {count} `&&` and `||`"),
            Some(_) => continue,
        };
        findings.push(format!("{file}: {name} {finding}"));
    }
    findings.extend(counts.into_iter().map(|((file, name), count)| {
        format!("{file}: {name} has {count} `&&` and `||`, more than {OPERATORS_MAX}: write a table, or split it")
    }));
    findings
}

fn functions_above_the_limit(mut file: syn::File) -> Vec<(String, usize)> {
    WithoutTests.visit_file_mut(&mut file);
    let mut functions = Functions::default();
    functions.visit_file_mut(&mut file);
    functions.above_the_limit
}

#[derive(Default)]
struct Functions {
    /// The name of the type or trait that is being visited, followed by `::`. Empty for free functions.
    owner: String,
    above_the_limit: Vec<(String, usize)>,
}

impl Functions {
    fn count(&mut self, signature: &syn::Signature, body: TokenStream) {
        let count = operators_in(body);
        if count > OPERATORS_MAX {
            let name = format!("{}{}", self.owner, signature.ident);
            self.above_the_limit.push((name, count));
        }
    }
}

impl VisitMut for Functions {
    fn visit_item_fn_mut(&mut self, function: &mut syn::ItemFn) {
        self.count(&function.sig, function.block.to_token_stream());
    }

    fn visit_impl_item_fn_mut(&mut self, function: &mut syn::ImplItemFn) {
        self.count(&function.sig, function.block.to_token_stream());
    }

    fn visit_trait_item_fn_mut(&mut self, function: &mut syn::TraitItemFn) {
        self.count(&function.sig, function.default.to_token_stream());
    }

    fn visit_item_impl_mut(&mut self, block: &mut syn::ItemImpl) {
        let owner = block.self_ty.to_token_stream().to_string();
        self.owner = format!("{}::", owner.split('<').next().unwrap().trim());
        visit_mut::visit_item_impl_mut(self, block);
        self.owner.clear();
    }

    fn visit_item_trait_mut(&mut self, block: &mut syn::ItemTrait) {
        self.owner = format!("{}::", block.ident);
        visit_mut::visit_item_trait_mut(self, block);
        self.owner.clear();
    }
}

/// Counts tokens rather than expressions, so that the arguments of macros count too.
fn operators_in(tokens: TokenStream) -> usize {
    let tokens = Vec::from_iter(tokens);
    let inner = tokens.iter().map(|token| match token {
        TokenTree::Group(group) => operators_in(group.stream()),
        _ => 0,
    });
    let is_operator = |window: &&[TokenTree]| match window {
        [before, TokenTree::Punct(first), TokenTree::Punct(second)] => {
            let pair = (first.as_char(), first.spacing(), second.as_char());
            matches!(pair, ('&', Spacing::Joint, '&') | ('|', Spacing::Joint, '|')) && ends_an_operand(before)
        }
        _ => false,
    };
    inner.sum::<usize>() + tokens.windows(3).filter(is_operator).count()
}

/// After any other token, `||` begins a closure and `&&` is a double reference.
fn ends_an_operand(token: &TokenTree) -> bool {
    match token {
        TokenTree::Ident(word) => !["async", "for", "in", "let", "move", "return"]
            .iter()
            .any(|key| word == key),
        TokenTree::Punct(sign) => sign.as_char() == '?',
        TokenTree::Group(_) | TokenTree::Literal(_) => true,
    }
}

#[test]
fn operators_are_told_from_closures_and_references() {
    for (code, expected) in [
        ("a && b() || c? && d > 1 || { e }", 4),
        ("assert!(matches!(a, Some(b) if b && c))", 1),
        ("let f = || a; spawn(move || b, || c || d)", 1),
        ("list.filter(|&&a| a & &b == c | d); let text: &&str = &&\"a && b\";", 0),
    ] {
        assert_eq!(operators_in(code.parse().unwrap()), expected, "{code}");
    }
}

#[test]
fn function_above_the_limit_is_found_outside_of_tests() {
    let [at_limit, above] = [OPERATORS_MAX, OPERATORS_MAX + 1].map(|count| "a && ".repeat(count) + "a");
    let code = format!(
        "fn fits() {{ {at_limit} }} mod inner {{ fn free() {{ {above} }} }} impl<T> A<T> {{ fn method() {{ {above} }} }}
         trait B {{ fn provided() {{ {above} }} }} #[cfg(test)] mod tests {{ fn test() {{ {above} }} }}"
    );
    let found = functions_above_the_limit(syn::parse_file(&code).unwrap());
    let expected = ["free", "A::method", "B::provided"].map(|name| (name.to_owned(), OPERATORS_MAX + 1));
    assert_eq!(found, expected);
}

#[test]
fn list_of_older_functions_can_only_shrink() {
    let findings = |found: &[(&str, usize)]| {
        let counts = found.iter().map(|&(name, count)| (("a.rs".into(), name.into()), count));
        compare(counts.collect(), &[("a.rs", "old", 12)]).concat()
    };
    assert_eq!(findings(&[("old", 12)]), "");
    assert!(findings(&[("old", 13)]).contains("old has grown"));
    assert!(findings(&[("old", 11)]).contains("lower it"));
    assert!(findings(&[]).contains("remove it"));
    assert!(findings(&[("old", 12), ("new", 11)]).contains("new has 11"));
}
