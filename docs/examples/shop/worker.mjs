import { readFileSync } from 'node:fs'
import { Worker } from 'naru-client'
import pg from 'pg'

const brokers = (process.env.NARU_SERVER ?? 'http://localhost:7070').split(',')
const key = readFileSync('worker.key', 'utf8').trim()
const database = new pg.Pool()

// Call your payment provider here, with the order's id as its idempotency key.
async function charge(order) {
  return order.cents <= 50_000 ? 'paid' : 'declined'
}

async function statusOf(order) {
  const { rows } = await database.query('SELECT status FROM orders WHERE id = $1', [order.id])
  return rows[0]?.status ?? 'deleted'
}

const worker = new Worker({ brokers, key, topic: 'shop.payments', queue: 'charge', concurrency: 32 })
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void worker.close())

await worker.run(async ({ value: order }) => {
  if ((await statusOf(order)) === 'deleted') return 'deleted'
  const status = await charge(order)
  await database.query("UPDATE orders SET status = $2 WHERE id = $1 AND status = 'placed'", [order.id, status])
  return statusOf(order)
})
await database.end()
