"""The parts of lictor.v1 that a watch needs, from the agent's gRPC reflection. Generated code has the same names."""

from typing import Any

import grpc
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper
from google.protobuf.message_factory import GetMessageClass
from grpc_reflection.v1alpha import proto_reflection_descriptor_database as reflection

SERVICE = "lictor.v1.Registry"


class Protocol:
    def __init__(self, channel: grpc.Channel) -> None:
        """Asks the agent, which needs no token. Raises grpc.RpcError if it does not respond."""
        pool = DescriptorPool()
        pool.Add(reflection.ProtoReflectionDescriptorDatabase(channel).FindFileContainingSymbol(SERVICE))
        methods = pool.FindServiceByName(SERVICE).methods_by_name

        def watch(name: str) -> tuple[Any, Any]:
            """The class of a watch's request, and its call."""
            request = GetMessageClass(methods[name].input_type)
            response = GetMessageClass(methods[name].output_type)
            return request, channel.unary_stream(f"/{SERVICE}/{name}", request.SerializeToString, response.FromString)

        self.ServiceState = EnumTypeWrapper(pool.FindEnumTypeByName("lictor.v1.ServiceState"))
        self.WatchServiceRequest, self.WatchService = watch("WatchService")
        self.WatchKeysRequest, self.WatchKeys = watch("WatchKeys")
