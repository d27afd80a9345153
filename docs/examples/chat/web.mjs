import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { Admin, send } from 'naru-client'

const brokers = (process.env.NARU_SERVER ?? 'http://localhost:7070').split(',')
const options = { brokers, key: readFileSync('chat.key', 'utf8').trim() }
const admin = new Admin(options)
const page = readFileSync('index.html', 'utf8').replace('NARU_URL', process.env.NARU_PUBLIC_URL ?? brokers[0])
const client = readFileSync(new URL(import.meta.resolve('naru-client')))

// A real application has a database, passwords, and rules for who may join a room or remove a member.
const sessions = new Map()
const memberships = new Map()
const tabs = new Map()
const roomsOf = (user) => [...(memberships.get(user) ?? [])]

async function createTickets(session, tab) {
  for (;;) {
    const subject = sessions.get(session)
    if (subject === undefined) return null
    tabs.set(subject, new Set(tabs.get(subject)).add(tab))
    const rooms = roomsOf(subject)
    // A filter cannot be empty, so a user without rooms has a tag that no room can have.
    const tags = rooms.length > 0 ? rooms : ['#none']
    const keys = tags.map((room) => `${room}:${subject}:${tab}`)
    const create = async (fields) => (await admin.createTicket({ subject, tags, ...fields })).ticket
    const [messages, say, watch, announce] = await Promise.all([
      create({ topics: ['messages'] }),
      // The author is the key of a message, so that an erasure finds it.
      create({ topics: ['messages'], actions: ['write'], keys: [subject] }),
      create({ topics: ['presence'] }),
      create({ topics: ['presence'], actions: ['write'], keys }),
    ])
    // A removal may have overtaken these requests. If it comes after this check, it revokes the tickets.
    if (sessions.has(session) && rooms.every((room) => roomsOf(subject).includes(room)))
      return { user: subject, rooms, messages, say, watch, announce }
  }
}

const routes = {
  'POST /sign-in'({ user }, _, response) {
    const session = randomUUID()
    sessions.set(session, user)
    response.setHeader('Set-Cookie', `session=${session}; HttpOnly; SameSite=Strict`)
    return {}
  },
  'POST /tickets': ({ tab }, session) => createTickets(session, tab),
  'POST /join'({ room }, session) {
    const user = sessions.get(session)
    // A ticket can list 64 keys.
    if (roomsOf(user).length < 64) memberships.set(user, new Set(roomsOf(user)).add(room))
    return {}
  },
  // Change the membership first, and revoke afterwards.
  async 'POST /remove'({ user, room }, session) {
    if (!roomsOf(sessions.get(session)).includes(room)) return {}
    memberships.get(user)?.delete(room)
    await admin.revokeTickets(user)
    // The user's pages can no longer announce that they have left.
    for (const tab of tabs.get(user) ?? [])
      await send(options, 'presence', { key: `${room}:${user}:${tab}`, tags: [room], tombstone: true })
    return {}
  },
  async 'POST /sign-out'(_, session) {
    const user = sessions.get(session)
    sessions.delete(session)
    return admin.revokeTickets(user)
  },
}

async function serve(request, response) {
  const { pathname, searchParams } = new URL(request.url, 'http://localhost')
  if (pathname === '/naru-client.js') return response.setHeader('Content-Type', 'text/javascript').end(client)
  const route = routes[`${request.method} ${pathname}`]
  if (route === undefined) return response.setHeader('Content-Type', 'text/html').end(page)
  const session = /\bsession=([\w-]+)/.exec(request.headers.cookie)?.[1]
  if (pathname !== '/sign-in' && !sessions.has(session)) return response.writeHead(401).end()
  if (![...searchParams.values()].every((name) => /^\w{1,20}$/.test(name))) return response.writeHead(400).end()
  try {
    const result = await route(Object.fromEntries(searchParams), session, response)
    response.writeHead(result === null ? 401 : 200).end(JSON.stringify(result))
  } catch (error) {
    console.error(error)
    response.writeHead(502).end()
  }
}

createServer((request, response) => void serve(request, response)).listen(process.env.PORT ?? 8000, '127.0.0.1')
