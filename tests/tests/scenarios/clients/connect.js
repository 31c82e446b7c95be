// Usage: node connect.js NAME PORT FAMILY COUNT. Resolves the name for each connection, and prints each reply on a line.
const net = require("net");
const { text } = require("stream/consumers");

async function main(host, port, family, count) {
  for (let left = Number(count); left > 0; left--) {
    console.log(await text(net.connect({ host, port: Number(port), family: Number(family) })));
  }
}

main(...process.argv.slice(2));
