// What brokers say to each other in a handshake: JSON, a message a text frame, held against these shapes.

import { z } from 'zod'

/** In version 2 who dials proves first, so that nobody gets a proof to guess the secret by who has none. */
export const PEER_VERSION = 2
/** Spoken with brokers of earlier versions, while the cluster is at a feature level that they read. */
export const OLD_PEER_VERSION = 1

/** A broker as it names itself. Without cluster and folder: it has not joined yet, and can only be introduced. */
export interface PeerIdentity {
  readonly clusterId: string | null
  readonly nodeId: number
  readonly directoryId: string | null
  /** Where it takes requests: a URL. */
  readonly address: string
  /** Drawn at each start: tells a data folder that came back from a copy of it that runs beside it. Older versions send none. */
  readonly processId?: string | undefined
  /** A hash of the seed list. Only a broker without a cluster sends it. */
  readonly seedsDigest?: string | undefined
}

export interface KnownPeer {
  readonly nodeId: number
  readonly address: string
}

const Id = z.string().max(64).nullable()
const Address = z.string().max(512).refine(isPeerAddress)
const NodeId = z.int().min(1).max(1_000_000)
const Nonce = z.string().min(32).max(128)
const ProcessId = z.string().max(64).optional()
/** An X25519 key: the lane is to be sealed. */
const LaneKey = z
  .string()
  .regex(/^[A-Za-z0-9_-]{43}$/)
  .optional()
const who = {
  clusterId: Id,
  nodeId: NodeId,
  directoryId: Id,
  address: Address,
  nonce: Nonce,
  processId: ProcessId,
  seedsDigest: z.string().max(64).optional(),
  key: LaneKey,
}

export const HelloShape = z.object({
  kind: z.literal('hello'),
  versions: z.array(z.int()).max(64),
  lane: z.enum(['control', 'bulk', 'introduce']),
  ...who,
})
export const ChallengeShape = z.object({ kind: z.literal('challenge'), ...who })
export const WelcomeShape = z.object({
  kind: z.literal('welcome'),
  peers: z.array(z.object({ nodeId: NodeId, address: Address })).max(1_000),
})

export type Hello = z.output<typeof HelloShape>
export type HelloLane = Hello['lane']

/** Whether a broker can be dialled there: every address that came from outside this process has passed here. */
export function isPeerAddress(address: string): boolean {
  const url = URL.parse(address)
  return url !== null && (url.protocol === 'http:' || url.protocol === 'https:')
}

const LOOPBACK = /^(?:localhost|127(?:\.[0-9]+){3}|\[?::1\]?)$/i

/** Whether a host, as in a URL or a setting, is this machine. */
export function isLoopback(host: string): boolean {
  return LOOPBACK.test(host.replace(/^::ffff:/i, ''))
}

/** Whether what is sent to this address is out of reach of others: over TLS, or within this machine. Lanes to any other are sealed. */
export function isSafeAddress(address: string): boolean {
  const url = new URL(address)
  return url.protocol === 'https:' || isLoopback(url.hostname)
}

/** Null: not of this shape. */
export function readMessage<Shape extends z.ZodType>(shape: Shape, text: string): z.output<Shape> | null {
  try {
    const parsed = shape.safeParse(JSON.parse(text))
    return parsed.success ? parsed.data : null
  } catch {
    return null
  }
}
