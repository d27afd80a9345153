import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Producer } from 'naru-client'
import pg from 'pg'

const brokers = (process.env.NARU_SERVER ?? 'http://localhost:7070').split(',')
const producer = new Producer({ brokers, key: readFileSync('relay.key', 'utf8').trim() })
const database = new pg.Client()
await database.connect()
// A second relay waits here until the first one disconnects.
await database.query("SELECT pg_advisory_lock(hashtext('outbox'))")

for (;;) {
  const { rows } = await database.query('SELECT * FROM outbox ORDER BY position LIMIT 500')
  await Promise.all(rows.map(({ id, topic, record }) => producer.send(topic, { ...record, idempotencyKey: id })))
  // Delete exactly these rows, because a row with a lower position can commit later.
  await database.query('DELETE FROM outbox WHERE position = ANY($1)', [rows.map(({ position }) => position)])
  if (rows.length === 0) await sleep(100)
}
