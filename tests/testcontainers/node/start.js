// start.js IMAGE [KEYSTORE]: starts Testcontainers' Kafka, prints its address, and stops it at the end of input.
// With a keystore the address is that of a listener with TLS and SCRAM.
const { readFileSync } = require("node:fs");
const { text } = require("node:stream/consumers");
const { KafkaContainer } = require("@testcontainers/kafka");

const PLAIN_PORT = 9093;
const SECURE_PORT = 9096;

async function main(image, keystore) {
  const container = new KafkaContainer(image);
  if (keystore) {
    container.withSaslSslListener({
      port: SECURE_PORT,
      sasl: { mechanism: "SCRAM-SHA-512", user: { name: "shop", password: "shop-secret" } },
      keystore: { content: readFileSync(keystore), passphrase: "store-secret" },
    });
  }
  const kafka = await container.start();
  console.log(`${kafka.getHost()}:${kafka.getMappedPort(keystore ? SECURE_PORT : PLAIN_PORT)}`);
  await text(process.stdin);
  await kafka.stop();
}

main(...process.argv.slice(2));
