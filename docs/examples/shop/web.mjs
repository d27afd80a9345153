import { readFileSync } from 'node:fs'
import express from 'express'
import { Admin, JobQueue } from 'naru-client'
import pg from 'pg'

const brokers = (process.env.NARU_SERVER ?? 'http://localhost:7070').split(',')
const key = readFileSync('web.key', 'utf8').trim()
const admin = new Admin({ brokers, key })
const payments = new JobQueue('shop.payments', { brokers, key })
const database = new pg.Pool()
const customer = 'ann' // A real shop takes the customer from the session.
const app = express().use(express.json())

app.get('/', (_, response) => response.sendFile('index.html', { root: '.' }))

// The page chooses the id, so a repeated request places one order.
app.put('/orders/:id', async ({ params: { id }, body }, response) => {
  await database.query('INSERT INTO orders VALUES ($1, $2, $3) ON CONFLICT DO NOTHING', [id, customer, body.cents])
  const status = await payments.result(id, { waitMs: 10_000 }).catch(console.warn)
  response.json(status ?? 'placed')
})

app.post('/feed', async (_, response) => {
  const subject = `customer-${customer}`
  const { ticket } = await admin.createTicket({ topics: ['shop.orders'], subject, tags: [subject] })
  const broker = brokers[Math.floor(Math.random() * brokers.length)]
  response.json(`${broker}/v1/topics/shop.orders/records/stream?from=state&ticket=${ticket}`)
})

app.listen(process.env.PORT ?? 8000, '127.0.0.1')
