//! The attribute that puts a test in a tier of `tests/run`.

use proc_macro::{Ident, TokenStream, TokenTree};

const TIERS: [&str; 4] = ["quick", "cluster", "programs", "release"];

/// Puts a test in a tier: write `#[tier(programs)]` above `#[test]`.
///
/// Test runners select by name, so this appends the tier to the function's name: `NAME__programs`. Without it, a system
/// test is in `cluster`, and any other test is in `quick`.
#[proc_macro_attribute]
pub fn tier(tier: TokenStream, function: TokenStream) -> TokenStream {
    let tier = tier.to_string();
    assert!(TIERS.contains(&tier.as_str()), "`{tier}` is no tier: write one of {TIERS:?}");

    let mut tokens: Vec<TokenTree> = function.into_iter().collect();
    let mut from_keyword = tokens.iter_mut().skip_while(|token| token.to_string() != "fn");
    let Some(TokenTree::Ident(name)) = from_keyword.nth(1) else { panic!("only a function can have a tier") };
    assert!(!name.to_string().contains("__"), "`{name}` has a tier already");
    *name = Ident::new(&format!("{name}__{tier}"), name.span());

    let mut renamed: TokenStream = "#[allow(non_snake_case)]".parse().expect("an attribute");
    renamed.extend(tokens);
    renamed
}
