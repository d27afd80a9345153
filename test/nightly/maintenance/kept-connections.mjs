// Posts to a topic over kept connections, without retries. Prints the number of each stored record, or an error.

import { setTimeout as sleep } from 'node:timers/promises'

const url = `${process.env.NARU_SERVER}/v1/topics/${process.argv[2]}/records`
const headers = { 'content-type': 'application/json' }
let count = 0

async function keepPosting() {
  for (;;) {
    const value = count++
    try {
      const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify([{ value }]) })
      const text = await response.text()
      console.log(response.ok ? `${value}` : text)
    } catch (error) {
      console.log(String(error.cause ?? error))
    }
    await sleep(Math.random() * 50)
  }
}

await Promise.all(Array.from({ length: 8 }, keepPosting))
