// Prints what node-postgres writes and reads in the time zone of this process.
const { Client } = require("pg");

async function main() {
  const client = new Client(process.argv[2]);
  const print = async (text, ...values) => console.log(JSON.stringify((await client.query(text, values)).rows));
  const time = new Date("2024-11-03T06:30:00.123Z");
  await client.connect();
  await print("CREATE TABLE node (seen timestamp, at timestamptz, day date, took interval)");
  await print("INSERT INTO node VALUES ($1, $2, $3, $4)", time, time, time, "1 mon -2 days 00:00:03.5");
  for (const zone of ["UTC", "Asia/Kathmandu"]) {
    await print("SELECT set_config('timezone', $1, false)", zone);
    await print("SELECT *, at - seen AS gap, date_trunc('day', at) FROM node WHERE seen = $1 AND at = ANY($2)", time, [time]);
    await print("SELECT count(*) FROM node WHERE at < now() - $1::interval", "1 hour");
    console.log(Math.abs((await client.query("SELECT now()")).rows[0].now - Date.now()) < 600_000);
  }
  await client.end();
}

main();
