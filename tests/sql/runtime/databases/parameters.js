// Runs each query of the arguments with node-postgres, and prints its one value. A query's prefix names the type of its parameter.
const { Client } = require("pg");

async function main() {
  const values = { int: 7, text: "tea", date: new Date(2026, 2, 1) };
  const client = new Client(process.argv[2]);
  await client.connect();
  for (const argument of process.argv.slice(3)) {
    const [kind, text] = argument.split(/:(.*)/);
    const result = await client.query({ text, values: [values[kind]], rowMode: "array" });
    for (const [value] of result.rows) console.log(`${value}`);
  }
  await client.end();
}

main();
