//! Connects through a proxy, with `CONNECT` (RFC 9110, section 9.3.6) or SOCKS 5 (RFC 1928). The proxy resolves the host.

use std::{future::ready, io};

use bytes::Bytes;
use http::{
    Request, StatusCode, Uri,
    header::{HOST, PROXY_AUTHORIZATION, USER_AGENT},
};
use http_body_util::Full;
use hyper_util::{client::legacy::connect::proxy::SocksV5, rt::TokioIo};
use tower::{Service, service_fn};

use super::Proxy;
use crate::outbound::{
    ConnectError, HttpUrl, Outbound, Protocol, Stream, TransferError, Trust,
    exchange::{Capitalized, exchange},
    request::DEFAULT_USER_AGENT,
};

/// Why a proxy has not opened a tunnel.
#[derive(Debug, thiserror::Error)]
pub enum TunnelError {
    #[error(transparent)]
    Target(#[from] http::Error),
    #[error(transparent)]
    Transfer(#[from] TransferError),
    #[error("{0}")]
    Refused(StatusCode),
}

impl Outbound {
    /// Connects to a host through `proxy`, or directly without one.
    pub(in crate::outbound) async fn connect_through(
        &self,
        proxy: Option<&Proxy>,
        host: &str,
        port: u16,
    ) -> Result<Box<dyn Stream>, ConnectError> {
        let target = format!("{host}:{port}");
        let (url, tunnel) = match proxy {
            None => return Ok(Box::new(self.connect(host, port).await?)),
            Some(Proxy::Http(url)) => (url, http_tunnel(self.open_proxy(url).await?, url, &target).await),
            Some(Proxy::Socks(url)) => (url, socks_tunnel(self.open_proxy(url).await?, url, &target).await),
        };
        let proxy = format!("{}:{}", url.host(), url.port());
        tunnel.map_err(|cause| ConnectError::Tunnel { proxy, host: host.into(), cause })
    }

    /// Connects to a proxy. Its certificate is always verified, because it receives its password.
    pub(in crate::outbound) async fn open_proxy(&self, proxy: &HttpUrl) -> Result<Box<dyn Stream>, ConnectError> {
        let tls = proxy.is_secured().then_some(Protocol::Http1);
        let stream = self.open(proxy.host(), proxy.port(), tls, Trust::default()).await;
        stream.map_err(|error| ConnectError::Proxy(error.into()))
    }
}

async fn http_tunnel(stream: Box<dyn Stream>, proxy: &HttpUrl, target: &str) -> Result<Box<dyn Stream>, TunnelError> {
    let request = Request::connect(target).header(HOST, target).header(USER_AGENT, DEFAULT_USER_AGENT);
    let mut request = request.extension(Capitalized::default()).body(Full::new(Bytes::new()))?;
    request.headers_mut().extend(proxy.authorization().map(|value| (PROXY_AUTHORIZATION, value)));

    let response = exchange(stream, request).await?;
    if !response.status().is_success() {
        return Err(TunnelError::Refused(response.status()));
    }
    let tunnel = hyper::upgrade::on(response).await.map_err(TransferError::from)?;
    Ok(Box::new(TokioIo::new(tunnel)))
}

async fn socks_tunnel(stream: Box<dyn Stream>, proxy: &HttpUrl, target: &str) -> Result<Box<dyn Stream>, TunnelError> {
    // hyper-util expects a connector, and calls it once.
    let mut stream = Some(TokioIo::new(stream));
    let connector = service_fn(move |_| ready(stream.take().ok_or(io::Error::from(io::ErrorKind::NotConnected))));
    let mut socks = SocksV5::new(Uri::default(), connector);
    if let Some((user, password)) = proxy.login() {
        socks = socks.with_auth(String::from_utf8_lossy(&user).into(), String::from_utf8_lossy(&password).into());
    }

    let target = Uri::builder().authority(target).build()?;
    let tunnel = socks.call(target).await.map_err(|error| TransferError(error.into()))?;
    Ok(tunnel.into_inner())
}
