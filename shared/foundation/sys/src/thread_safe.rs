//! Lets the compiler prove once that a large type is `Send` and `Sync`.

/// Defines a struct whose fields must all be `Send` and `Sync`, and records that the struct is, too.
///
/// Otherwise the compiler derives this again for every future that refers to the struct. With many recursive
/// collections in it, that takes half of the time to compile a crate with async code.
///
/// ```
/// lictor_sys::thread_safe! { struct Counter { count: std::sync::Mutex<u8>, } }
/// ```
///
/// A field that is not `Sync`, or not `Send`, is an error:
///
/// ```compile_fail
/// lictor_sys::thread_safe! { struct Counter { count: std::cell::Cell<u8>, } }
/// ```
///
/// ```compile_fail
/// lictor_sys::thread_safe! { struct Counter { count: std::sync::MutexGuard<'static, u8>, } }
/// ```
#[macro_export]
macro_rules! thread_safe {
    (
        $(#[doc = $doc:literal])*
        $(#[derive($($derived:path),*)])?
        $visibility:vis struct $name:ident {
            $($(#[doc = $field_doc:literal])* $field_visibility:vis $field:ident: $type:ty,)*
        }
    ) => {
        $(#[doc = $doc])*
        $(#[derive($($derived),*)])?
        $visibility struct $name {
            $($(#[doc = $field_doc])* $field_visibility $field: $type,)*
        }

        const _: () = {
            const fn require<T: ::core::marker::Send + ::core::marker::Sync>() {}
            $(require::<$type>();)*
        };
        // SAFETY: the constant compiles only if every field is `Send`, which is the compiler's own rule.
        unsafe impl ::core::marker::Send for $name {}
        // SAFETY: the constant also requires `Sync` of every field.
        unsafe impl ::core::marker::Sync for $name {}
    };
}
