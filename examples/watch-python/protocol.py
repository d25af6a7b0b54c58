"""The parts of lictor.v1 that a watch needs, from the agent's gRPC reflection. Generated code has the same names."""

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
        method = pool.FindServiceByName(SERVICE).methods_by_name["WatchService"]

        self.ServiceState = EnumTypeWrapper(pool.FindEnumTypeByName("lictor.v1.ServiceState"))
        self.WatchServiceRequest = GetMessageClass(method.input_type)
        self.WatchService = channel.unary_stream(
            f"/{SERVICE}/{method.name}",
            self.WatchServiceRequest.SerializeToString,
            GetMessageClass(method.output_type).FromString,
        )
