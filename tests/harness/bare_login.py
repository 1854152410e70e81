"""A login with GSSAPI in bare frames and without a handshake, one message at a time. It uses KRB5CCNAME."""

import ctypes
import socket

from launcher import READY_S
from realm import SERVICE

INTEGRITY = 0x20


class Buffer(ctypes.Structure):
    _fields_ = (("length", ctypes.c_size_t), ("bytes", ctypes.c_void_p))


def buffer(data: bytes) -> Buffer:
    return Buffer(len(data), ctypes.cast(ctypes.c_char_p(data), ctypes.c_void_p))


class BareLogin:
    """Computes both messages of a client. It asks for no proof, so they do not depend on the server's."""

    def __init__(self) -> None:
        self._library = ctypes.CDLL("libgssapi_krb5.so.2")
        name, context, output, ref = ctypes.c_void_p(), ctypes.c_void_p(), Buffer(), ctypes.byref
        service, choice = SERVICE.encode(), b"\x01\0\0\0"
        self._call("import_name", ref(buffer(service)), None, ref(name))
        self._call("init_sec_context", None, ref(context), name, None, INTEGRITY, 0, None, None, None, ref(output),
                   None, None)
        self.ticket = self._take(output)
        self._call("wrap", context, 0, 0, ref(buffer(choice)), None, ref(output))
        self.choice = self._take(output)
        self._call("delete_sec_context", ref(context), None)
        self._call("release_name", ref(name))

    def _call(self, name: str, *arguments: object) -> None:
        if status := getattr(self._library, f"gss_{name}")(ctypes.byref(ctypes.c_uint32()), *arguments):
            raise RuntimeError(f"gss_{name} failed with {status:#x}")

    def _take(self, output: Buffer) -> bytes:
        data = ctypes.string_at(output.bytes, output.length)
        self._call("release_buffer", ctypes.byref(output))
        return data

    def send(self, address: str) -> socket.socket:
        """Sends both messages and then a request for metadata, on a new connection."""
        host, port = address.split(":")
        connection = socket.create_connection((host, int(port)), READY_S)
        metadata = bytes.fromhex("0003 0001 00000007 0000 00000000")
        connection.sendall(b"".join(len(one).to_bytes(4) + one for one in (self.ticket, self.choice, metadata)))
        return connection


def is_served(connection: socket.socket) -> bool:
    """Whether the server's offer comes, and then the metadata. Closes the connection."""
    with connection, connection.makefile("rb") as stream:
        try:
            frames = [stream.read(int.from_bytes(stream.read(4))) for _ in range(2)]
        except ConnectionError:
            return False
    return frames[1].startswith(b"\0\0\0\x07")
