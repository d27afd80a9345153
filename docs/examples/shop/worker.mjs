import { readFileSync } from 'node:fs'
import { JobQueue } from 'naru-client'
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

async function pay({ value: order }) {
  if ((await statusOf(order)) === 'deleted') return 'deleted'
  const status = await charge(order)
  await database.query("UPDATE orders SET status = $2 WHERE id = $1 AND status = 'placed'", [order.id, status])
  return statusOf(order)
}

const payments = new JobQueue('shop.payments', { brokers, key })
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => payments.close().then(() => database.end()))
await payments.work(pay, { concurrency: 32 })
