//! Keeps memory counted until a connection has sent it.

use bytes::Bytes;

/// The same bytes, which keep `guard` until the connection has written or discarded them.
pub fn keeping(bytes: impl AsRef<[u8]> + Send + 'static, guard: impl Send + 'static) -> Bytes {
    struct Owner<B, G> {
        bytes: B,
        _guard: G,
    }

    impl<B: AsRef<[u8]>, G> AsRef<[u8]> for Owner<B, G> {
        fn as_ref(&self) -> &[u8] {
            self.bytes.as_ref()
        }
    }

    Bytes::from_owner(Owner { bytes, _guard: guard })
}
