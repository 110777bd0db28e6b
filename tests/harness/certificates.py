"""Keys and certificates in the forms that people have, made by openssl and Java's keytool."""

import pathlib

from harness.commands import run

PASSWORD = "secret"


class Authority:
    """A certificate authority with its files in one folder."""

    def __init__(self, directory, name="authority"):
        self.directory = pathlib.Path(directory)
        self.directory.mkdir(parents=True, exist_ok=True)
        self.key, self.pem = self.directory / f"{name}.key", self.directory / f"{name}.pem"
        new = ("openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-days", "60")
        # Python's clients refuse an authority without a key usage.
        run(*new, "-addext", "keyUsage=critical,keyCertSign,cRLSign", "-subj", f"/O=Acme/CN={name}", "-keyout", self.key, "-out", self.pem)

    def issue(self, name, file=None, hosts="DNS:localhost,IP:127.0.0.1", usage=None):
        """A PEM file with the key and the certificate of `CN=name,O=Acme`, valid for `hosts`."""
        made = self.directory / f"{name}.made"
        request = ("openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-days", "60")
        names = ("-addext", f"subjectAltName={hosts}", "-addext", "basicConstraints=critical,CA:FALSE")
        names += ("-addext", f"extendedKeyUsage={usage}") if usage else ()
        signed = ("-CA", self.pem, "-CAkey", self.key, "-subj", f"/O=Acme/CN={name}")
        run(*request, *names, *signed, "-keyout", f"{made}.key", "-out", made)
        pem = pathlib.Path(file or self.directory / f"{name}.pem")
        pem.write_text(pathlib.Path(f"{made}.key").read_text() + made.read_text())
        return pem

    def issue_without_extensions(self, name):
        """The same as most guides to Kafka make it: without alternative names and, before OpenSSL 3.2, of version 1."""
        made, pem = self.directory / f"{name}.made", self.directory / f"{name}.pem"
        request = ("openssl", "req", "-new", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")
        run(*request, "-subj", f"/O=Acme/CN={name}", "-keyout", f"{made}.key", "-out", f"{made}.request")
        run("openssl", "x509", "-req", "-in", f"{made}.request", "-CA", self.pem, "-CAkey", self.key, "-days", "60", "-out", made)
        pem.write_text(pathlib.Path(f"{made}.key").read_text() + made.read_text())
        return pem

    def pkcs12(self, pem):
        """The same key and certificate as openssl stores them, with the old ciphers of its earlier releases."""
        store = pem.with_suffix(".p12")
        run("openssl", "pkcs12", "-export", "-legacy", "-in", pem, "-passout", f"pass:{PASSWORD}", "-out", store)
        return store

    def jks(self, pem, form="PKCS12"):
        """The same as Java stores them; `form` was JKS up to its release 8."""
        source, store = self.pkcs12(pem), pem.with_suffix(".jks")
        passwords = ("-srcstorepass", PASSWORD, "-deststorepass", PASSWORD, "-deststoretype", form)
        run("keytool", "-importkeystore", "-noprompt", "-srckeystore", source, "-destkeystore", store, *passwords)
        return store

    def truststore(self):
        """The authority's certificate as Java's clients want it."""
        store = self.pem.with_suffix(".jks")
        run("keytool", "-importcert", "-noprompt", "-alias", "ca", "-file", self.pem, "-keystore", store, "-storepass", PASSWORD)
        return store
