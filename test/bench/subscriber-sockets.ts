// WebSocket clients for the feed benchmarks of Naru and NATS.

const CONNECT_CONCURRENCY = 100
/** The value of every record. Subscribers count its last character. */
export const VALUE = `${'x'.repeat(99)}~`
export const NATS_CONNECT = 'CONNECT {"verbose":false}\r\n'

export function natsPublish(subjects: string, body: string): string {
  return `PUB ${subjects} ${body.length}\r\n${body}\r\n`
}

/** Counts deliveries, and lets one caller wait for a total. */
export class Deliveries {
  count = 0
  #wanted = Infinity
  #resolve = (): void => {}

  add(count: number): void {
    this.count += count
    if (this.count >= this.#wanted) this.#resolve()
  }

  async reach(total: number): Promise<void> {
    this.#wanted = total
    if (this.count < total) await new Promise<void>((resolve) => (this.#resolve = resolve))
    if (this.count > total) throw new Error(`${this.count} records were delivered instead of ${total}`)
  }
}

/** Opens a socket for each user, and waits for the text that confirms its subscription. */
export async function openSockets(
  url: string | ((user: number) => string),
  count: number,
  subscribe: (user: number) => string,
  confirmation: string,
): Promise<Deliveries & Disposable> {
  const deliveries = new Deliveries()
  const sockets: WebSocket[] = []
  const connect = async (): Promise<void> => {
    while (sockets.length < count) {
      const socket = new WebSocket(typeof url === 'string' ? url : url(sockets.length))
      const message = subscribe(sockets.push(socket) - 1)
      await new Promise<void>((resolve, reject) => {
        let isConfirmed = false
        socket.addEventListener('open', () => socket.send(message))
        socket.addEventListener('error', () => reject(new Error('a subscriber could not connect')))
        socket.addEventListener('message', ({ data }) => {
          const text = String(data)
          if (!isConfirmed && (isConfirmed = text.includes(confirmation))) resolve()
          for (let at = text.indexOf('~'); at >= 0; at = text.indexOf('~', at + 1)) deliveries.add(1)
        })
      })
    }
  }
  await Promise.all(Array.from({ length: CONNECT_CONCURRENCY }, connect))
  return Object.assign(deliveries, { [Symbol.dispose]: () => sockets.forEach((socket) => socket.close()) })
}

/** Returns a function that publishes to the subjects of users. Without a stream, a ping stands in for the acknowledgement. */
export async function openNatsPublishers(
  url: string,
  count: number,
  isStored = false,
): Promise<(users: number[], producer: number) => Promise<void>> {
  const pongs: (() => void)[] = []
  const producers = await Promise.all(
    Array.from({ length: count }, async (_, i) => {
      const socket = new WebSocket(url)
      socket.addEventListener('message', ({ data }) => String(data).includes(isStored ? '"seq"' : 'PONG') && pongs[i]())
      await new Promise((resolve) => socket.addEventListener('open', resolve))
      socket.send(`${NATS_CONNECT}SUB reply.${i} 1\r\n`)
      return socket
    }),
  )
  return (users, i) => {
    const messages = users.map((user) => natsPublish(isStored ? `feed.u${user} reply.${i}` : `u${user}`, VALUE))
    producers[i].send(messages.join('') + (isStored ? '' : 'PING\r\n'))
    return new Promise((resolve) => (pongs[i] = resolve))
  }
}
