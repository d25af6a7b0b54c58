"""Information for Schemathesis that the API description does not contain: existing objects, and expected refusals."""

import json
import os
import re
import zlib

import schemathesis

# Existing names and IDs, by path parameter.
KNOWN = json.loads(os.environ["LICTOR_KNOWN"])

# The beginnings of expected error messages with status 500: Consul uses this status for many invalid requests. The
# first ones are in recorded responses (tests/conformance/recorded), the others use Consul's wording.
REFUSALS = [
    r"No path to datacenter$",
    r"Failed to create boolean expression evaluator: ",
    r"Must provide (node|address if SkipNodeUpdate is not set)$",
    r"Bad node ID: ",
    r"(raft apply failed: )?failed session lookup: index error: UUID must be 36 characters$",
    r"(raft apply failed|apply failed): ",
    r"Invalid Session TTL '",
    r"Session TTL '.*' invalid: ",
    r"Invalid Behavior setting '",
    r"strconv\.ParseUint: parsing ",
    r"Invalid prepared query: ",
    r'CheckID ".*" does not have associated TTL$',
    r'ServiceID ".*" does not exist$',
    r"agent: No node found with name ",
    r"Connect must be enabled in order to use this endpoint$",
    r"invalid config entry kind: ",
    r"\d+ errors occurred:\n\t\* ",  # gossip encryption is disabled
    # Config entries are not supported.
    r"Config entries are not supported",
    # Consul's wording.
    r"Must provide (service name|check ID)",
    r'check ".*" is of node ',
    r"Prepared Query lookup failed: failed prepared query lookup: index error: UUID must be 36 characters$",
    r"Cannot modify non-existent prepared query: ",
    r"Bad limit: ",
    r"can only filter by one of ",
    r"Cannot provide tag filter without service filter$",
    r"Invalid (node|service|tag) filter: ",
    r'(id|address) ".*" was not found in the Raft configuration$',
    r"no such voter to take over the leadership$",
    r"failed acl (token|policy|role|binding rule) lookup: UUID must be 36 characters$",
    r"Invalid (Token|Policy|Role|Auth Method|Binding Rule|AccessorID|SecretID|ID|policies|roles): ",
    r"(Service|Node) identity .* has an invalid name\.",
    r"Failed to parse ACL rules: ",
    r"Cannot (find|delete|modify) ",
    r"No such ACL (token|policy|role|auth method) with (ID|name) ",
    r"no such ACL templated policy with Name ",
    r"(Changing a tokens SecretID|cannot toggle local mode of|Cannot change (AuthMethod|expiration time) of) ",
    r"(Token Expiration TTL|ExpirationTime|MaxTokenTTL|AuthMethod field) ",
]


def known(text):
    """Whether an error message is expected."""
    return any(re.match(pattern, text, re.DOTALL) for pattern in REFUSALS)


# Common read parameters are tested only at these endpoints. About forty others handle them in the same way.
READS = [
    "/v1/health/service/{service}",
    "/v1/kv/{key}",
    "/v1/agent/service/{service-id}",
    "/v1/event/list",
    "/v1/acl/token/self",
]
COMMON = ["dc", "index", "wait", "stale", "consistent", "cached", "max_stale", "pretty"]


@schemathesis.hook
def before_process_path(context, path, methods):
    if path not in READS:
        common = [f"#/components/parameters/query.{name}" for name in COMMON]
        for operation in methods.values():
            operation["parameters"] = [it for it in operation["parameters"] if it["$ref"] not in common]


@schemathesis.hook
def filter_failure(context, failure, case, response):
    if type(failure).__name__ != "ServerError":
        return True
    # This endpoint reports the service's health with its status code.
    if response.status_code == 503 and case.path.startswith("/v1/agent/health/service/"):
        return False
    return not (response.status_code == 500 and known(response.text))


@schemathesis.hook
def before_call(context, case, kwargs):
    """Changes many requests so that they refer to existing objects. The choice is pseudorandom and the same in each
    run."""
    chance = zlib.crc32(repr((case.path, case.path_parameters, case.query, case.body)).encode())
    removes = case.method == "DELETE" or re.search("destroy|deregister|force-leave", case.path)
    for name in case.path_parameters or {}:
        if name in KNOWN and chance % 4 and not removes:
            case.path_parameters[name] = KNOWN[name][chance % len(KNOWN[name])]
    query = case.query or {}
    # Most random names are not datacenters, and most combinations of modes contradict each other.
    if "dc" in query and chance % 8:
        query["dc"] = "dc1"
    modes = [mode for mode in ("stale", "consistent", "cached", "max_stale") if mode in query]
    if len(modes) > 1 and chance % 8:
        for mode in modes:
            if mode != modes[chance % len(modes)]:
                del query[mode]
    # Most random texts are not valid filters.
    if "filter" in query and chance % 4:
        del query["filter"]
    # Blocking queries return immediately.
    if {"index", "hash"} & query.keys():
        query["wait"] = "1ms"
