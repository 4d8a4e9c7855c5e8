//! The attribute `#[codis_bed::test]`.

use proc_macro2::{TokenStream, TokenTree};
use quote::quote;

/// Marks a test that is skipped if the machine lacks something that it needs.
///
/// It stands for `#[test]`. On an async function it stands for `#[tokio::test]`, and takes the same
/// arguments.
#[proc_macro_attribute]
pub fn test(
    arguments: proc_macro::TokenStream,
    function: proc_macro::TokenStream,
) -> proc_macro::TokenStream {
    let arguments = TokenStream::from(arguments);
    let mut head = Vec::from_iter(TokenStream::from(function));
    let body = head.pop();
    let is_async = |token: &TokenTree| matches!(token, TokenTree::Ident(word) if word == "async");
    let expanded = if head.iter().any(is_async) {
        quote! {
            #[::tokio::test(#arguments)]
            #(#head)* { ::codis_bed::need::run_async(Box::pin(async #body)).await }
        }
    } else {
        quote! {
            #[::core::prelude::v1::test]
            #(#head)* { ::codis_bed::need::run(|| #body) }
        }
    };
    expanded.into()
}
