"""The address of an agent, the token and TLS: from flags, or from Consul's variables."""

import argparse
import os
import re
import ssl
from dataclasses import dataclass, field
from pathlib import Path

import grpc

LOCAL_AGENT = "http://127.0.0.1:8502"


class SettingsError(Exception):
    """A flag, a variable or a file cannot be used."""


def add_flags(parser: argparse.ArgumentParser) -> None:
    for flag, value, text in [
        ("--agent", "ADDRESS", f"HOST:PORT or https://HOST:PORT [env: CONSUL_GRPC_ADDR] [default: {LOCAL_AGENT}]"),
        ("--token-file", "FILE", "the token [env: CONSUL_HTTP_TOKEN_FILE, CONSUL_HTTP_TOKEN]"),
        ("--ca", "PATH", "the agent's CA, as a file or directory [env: CONSUL_GRPC_CACERT, CONSUL_CACERT]"),
        ("--client-cert", "FILE", "a client certificate [env: CONSUL_CLIENT_CERT]"),
        ("--client-key", "FILE", "its key [env: CONSUL_CLIENT_KEY]"),
        ("--tls-server-name", "NAME", "the name in the agent's certificate [env: CONSUL_TLS_SERVER_NAME]"),
    ]:
        parser.add_argument(flag, metavar=value, help=text)


@dataclass(frozen=True)
class Connection:
    target: str
    credentials: grpc.ChannelCredentials | None
    server_name: str | None
    token: str | None = field(repr=False)

    @staticmethod
    def from_flags(flags: argparse.Namespace) -> "Connection":
        """Reads the variables and files. A flag replaces its variables."""
        target, uses_tls = parse_address(flags)
        return Connection(
            target=target,
            credentials=read_credentials(flags) if uses_tls else None,
            server_name=flags.tls_server_name or variable("CONSUL_TLS_SERVER_NAME"),
            token=read_token(flags.token_file),
        )

    def channel(self, options: list[tuple[str, int | str]]) -> grpc.Channel:
        if self.credentials is None:
            return grpc.insecure_channel(self.target, options)
        if self.server_name:
            options = [*options, ("grpc.ssl_target_name_override", self.server_name)]
        return grpc.secure_channel(self.target, self.credentials, options)

    def metadata(self) -> list[tuple[str, str]]:
        """The metadata for every call."""
        return [("x-consul-token", self.token)] if self.token else []

    def advice(self, permissions: str) -> str:
        """What to do after UNAUTHENTICATED or PERMISSION_DENIED."""
        if self.token:
            return f"the agent refuses the token (give the SecretID of one with {permissions})"
        return "the agent requires a token (set CONSUL_HTTP_TOKEN, or use --token-file)"


def variable(*names: str) -> str | None:
    """The first of these variables that is not empty."""
    return next(filter(None, map(os.environ.get, names)), None)


def parse_address(flags: argparse.Namespace) -> tuple[str, bool]:
    """Returns HOST:PORT, and whether to use TLS."""
    address = flags.agent or variable("CONSUL_GRPC_ADDR") or LOCAL_AGENT
    parts = re.fullmatch(r"(?:(https?)://)?([^/\s]+:([0-9]{1,5}))/?", address)
    if not parts or int(parts[3]) > 65535:
        raise SettingsError(f"invalid agent address {address!r} (example: {LOCAL_AGENT})")
    scheme, target, _ = parts.groups()

    requires_tls = any([flags.ca, flags.client_cert, flags.client_key, flags.tls_server_name])
    if scheme == "http" and requires_tls:
        raise SettingsError(f"TLS is configured, but the address {address!r} is not encrypted (use https://HOST:8503)")
    if scheme:
        return target, scheme == "https"

    prefers_tls = (variable("CONSUL_HTTP_SSL") or "false").lower() not in ("0", "f", "false")
    return target, requires_tls or prefers_tls or bool(variable("CONSUL_GRPC_CACERT", "CONSUL_GRPC_CAPATH"))


def read_token(file: str | None) -> str | None:
    named = variable("CONSUL_HTTP_TOKEN_FILE")
    is_filled = named is not None and os.path.isfile(named) and os.path.getsize(named) > 0
    source = "CONSUL_HTTP_TOKEN"
    token = None if file or is_filled else variable(source)
    if token is None:
        file = file or named
        if file is None:
            return None
        source = repr(file)
        token = read(file).decode(errors="replace")

    if not re.fullmatch(r"[!-~]+", token.strip()):
        raise SettingsError(f"{source} has no valid token (give only its SecretID)")
    return token.strip()


def read_credentials(flags: argparse.Namespace) -> grpc.ChannelCredentials:
    ca = flags.ca or variable("CONSUL_GRPC_CACERT", "CONSUL_GRPC_CAPATH", "CONSUL_CACERT", "CONSUL_CAPATH")
    roots = read_roots(ca) if ca else None

    certificate = flags.client_cert or variable("CONSUL_CLIENT_CERT")
    key = flags.client_key or variable("CONSUL_CLIENT_KEY")
    if not certificate and not key:
        return grpc.ssl_channel_credentials(roots)
    if not certificate or not key:
        raise SettingsError(f"only {certificate or key!r} is given (give a client certificate and its key, or neither)")

    # gRPC would report an invalid pair only as a failed connection.
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(certificate, key, password="")
    except OSError as error:
        raise SettingsError(f"cannot use {certificate!r} with {key!r}: {error} (give matching PEM files)") from error
    return grpc.ssl_channel_credentials(roots, read(key), read(certificate))


def read_roots(ca: str) -> bytes:
    files = [str(path) for path in Path(ca).glob("*") if path.is_file()] if os.path.isdir(ca) else [ca]
    roots = b"\n".join(map(read, files))
    if ssl.PEM_HEADER.encode() not in roots:
        raise SettingsError(f"{ca!r} has no certificate (give certificates in PEM format)")
    return roots


def read(path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise SettingsError(f"cannot read {path!r}: {error.strerror} (check the path and its permissions)") from error
