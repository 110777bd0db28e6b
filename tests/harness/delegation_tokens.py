"""Delegation tokens by hand: logins by SASL, and the four requests, whose tables kafka-python lacks."""

import base64
import hashlib
import hmac
import os
import struct

from harness.wire import Peer


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def compact(value):
    return b"\0" if value is None else bytes([len(value) + 1]) + value.encode()


class Reader:
    """The fields of an answer, one after the other."""

    def __init__(self, frame):
        self.frame, self.at = frame, 4

    def number(self, form):
        (value,) = struct.unpack_from(form, self.frame, self.at)
        self.at += struct.calcsize(form)
        return value

    def bytes(self, size):
        self.at += size
        return self.frame[self.at - size : self.at]

    def text(self):
        return self.bytes(self.number(">h")).decode()

    def principal(self):
        return f"{self.text()}:{self.text()}"


class Client(Peer):
    """A connection that logs in with a password of PLAIN, by a token (its id and its HMAC), or not at all."""

    def __init__(self, address, user=None, password=None, token=None):
        super().__init__(address)
        if user:
            self.handshake("PLAIN")
            self.authenticate(f"\0{user}\0{password}".encode())
        if token:
            self.handshake("SCRAM-SHA-512")
            self.scram(token[0], base64.b64encode(token[1]))

    def call(self, key, version, body, flexible=False):
        """Sends a request and returns its answer behind the header, to be read."""
        self.correlation += 1
        header = struct.pack(">hhi", key, version, self.correlation) + text("raw") + (b"\0" if flexible else b"")
        self.socket.sendall(struct.pack(">i", len(header + body)) + header + body)
        return Reader(self.frame())

    def handshake(self, mechanism):
        assert self.call(17, 1, text(mechanism)).number(">h") == 0

    def authenticate(self, token):
        answer = self.call(36, 1, struct.pack(">i", len(token)) + token)
        code, size = answer.number(">h"), answer.number(">h")
        message = answer.bytes(max(size, 0)).decode()
        if code:
            raise PermissionError(code, message)
        token = answer.bytes(answer.number(">i"))
        self.lifetime_ms = answer.number(">q")
        return token

    def scram(self, user, password, extensions=",tokenauth=true", between=lambda nonce: nonce):
        """`between` is called between the two rounds, and returns the nonce for the second."""

        def code(key, content):
            return hmac.digest(key, content, "sha512")

        first = f"n={user},r={os.urandom(12).hex()}{extensions}"
        answer = self.authenticate(f"n,,{first}".encode()).decode()
        nonce, salt, iterations = (field[2:] for field in answer.split(","))
        last = f"c=biws,r={between(nonce)}"
        salted = hashlib.pbkdf2_hmac("sha512", password, base64.b64decode(salt), int(iterations))
        client_key = code(salted, b"Client Key")
        signature = code(hashlib.sha512(client_key).digest(), f"{first},{answer},{last}".encode())
        proof = base64.b64encode(bytes(a ^ b for a, b in zip(client_key, signature))).decode()
        self.authenticate(f"{last},p={proof}".encode())

    def create(self, renewers=(), max_lifetime_ms=-1):
        body = struct.pack(">i", len(renewers)) + b"".join(text(part) for each in renewers for part in each.split(":"))
        answer = self.call(38, 1, body + struct.pack(">q", max_lifetime_ms))
        return {
            "code": answer.number(">h"),
            "owner": answer.principal(),
            "times": [answer.number(">q") for _ in range(3)],
            "id": answer.text(),
            "hmac": answer.bytes(answer.number(">i")),
        }

    def create_for(self, owner):
        """Only the error code: version 3 is the first that names an owner."""
        kind, name = owner.split(":")
        body = compact(kind) + compact(name) + b"\1" + struct.pack(">q", -1) + b"\0"
        answer = self.call(38, 3, body, flexible=True)
        answer.number(">b")
        return answer.number(">h")

    def renew(self, code, period_ms=-1):
        return self.change(39, code, period_ms)

    def expire(self, code, period_ms=-1):
        return self.change(40, code, period_ms)

    def change(self, key, code, period_ms):
        """The error code, and when the token expires."""
        answer = self.call(key, 1, struct.pack(">i", len(code)) + code + struct.pack(">q", period_ms))
        return answer.number(">h"), answer.number(">q")

    def describe(self, owners=None):
        """The error code, and owner, times, id, HMAC and renewers of each token."""
        count = -1 if owners is None else len(owners)
        answer = self.call(41, 1, struct.pack(">i", count) + b"".join(text(part) for each in owners or () for part in each.split(":")))
        code, tokens = answer.number(">h"), []
        for _ in range(answer.number(">i")):
            owner, times, name = answer.principal(), [answer.number(">q") for _ in range(3)], answer.text()
            secret = answer.bytes(answer.number(">i"))
            tokens.append((owner, times, name, secret, [answer.principal() for _ in range(answer.number(">i"))]))
        return code, tokens
