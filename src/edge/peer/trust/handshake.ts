// The handshake with which two brokers authenticate each other. Both have the cluster secret, and neither sends it.
//
//   dialer    hello       identity, requested channel and a fresh nonce
//   acceptor  challenge   identity and a fresh nonce
//   dialer    proof       proves that the dialer has the secret
//   acceptor  proof       proves that the acceptor has the secret
//   dialer    ready
//   acceptor  welcome     the other brokers known to the acceptor
//
// A dialer without the secret receives nothing against which it could test guesses. In version 1 the acceptor sent its
// proof with the challenge, so that version is accepted only while the cluster may contain older brokers.
//
// A proof is an HMAC over the exact hello and challenge texts, labelled with the sender's role. It cannot be replayed
// or reflected, and a man in the middle cannot alter the identities. Identity errors are reported only to an
// authenticated peer. The `control` and `bulk` channels require the same cluster id on both sides. A joining broker has
// no cluster id, and learns it through an introduction.
//
// On a network without TLS, the hello and the challenge each carry a public key, and everything from the welcome onward
// is encrypted (see `FrameCipher`). Removing the keys invalidates the proofs.

import { createHmac, timingSafeEqual } from 'node:crypto'
import { isRecoveryOf } from '../../../core/base/index.ts'
import {
  ChallengeShape,
  type Hello,
  type HelloLane,
  HelloShape,
  type KnownPeer,
  OLD_PEER_VERSION,
  PEER_VERSION,
  type PeerIdentity,
  readMessage,
  WelcomeShape,
} from './hello.ts'
import { CloseCode, type Refused } from '../refused.ts'
import { Exchange, type Seal } from './seal.ts'

/** The state machine for one side of a peer handshake. */
export interface Handshake {
  /**
   * True if further input, including a close reason, can be trusted to come from a peer that has the secret. Always
   * false on a network without TLS, where a close reason can be forged.
   */
  readonly isProven: boolean
  receive(text: string): HandshakeStep
}

export type HandshakeStep =
  | { kind: 'send'; text: string }
  | { kind: 'refuse'; refused: Refused }
  | {
      kind: 'done'
      lane: HelloLane
      peer: PeerIdentity
      peers: readonly KnownPeer[]
      text: string | null
      seal: Seal | null
    }

/** The message that the dialer sends after it has verified the acceptor's proof. */
const READY = 'ready'

const UNSEALED = 'peer connections over a network must be encrypted: enable TLS or run the same version of naru'
const EMPTY_FOLDER = 'the broker has an empty data folder and has not joined the cluster yet'
const SECRETS_DIFFER = 'the cluster secrets differ: give every broker the same --cluster-secret-file'

export class Dialing implements Handshake {
  readonly hello: string
  readonly #self: PeerIdentity
  readonly #secrets: readonly string[]
  /** The first secret, unless a version 1 acceptor has proved another. */
  #secret: string
  readonly #lane: HelloLane
  #peer: PeerIdentity | null = null
  #isProven = false
  /** The challenge to which this dialer has responded. It is needed to verify the acceptor's proof. */
  #challenge: string | null = null
  /** The key exchange for frame encryption. Null if the connection is loopback or uses TLS. */
  readonly #exchange: Exchange | null
  #seal: Seal | null = null

  constructor(
    self: PeerIdentity,
    secrets: readonly string[],
    lane: HelloLane,
    nonce: string,
    exchange: Exchange | null = null,
  ) {
    this.#exchange = exchange
    this.#self = self
    this.#secrets = secrets
    this.#secret = secrets[0]
    this.#lane = lane
    const key = exchange === null ? {} : { key: exchange.publicKey }
    const versions = [PEER_VERSION, OLD_PEER_VERSION]
    this.hello = JSON.stringify({ kind: 'hello', versions, lane, ...self, nonce, ...key })
  }

  get isProven(): boolean {
    return this.#isProven && this.#exchange === null
  }

  receive(text: string): HandshakeStep {
    if (this.#peer !== null) return this.#welcomed(text, this.#peer)
    if (this.#challenge !== null) return this.#proved(text, this.#challenge, READY)
    const [proof, plain] = splitAtLine(text)
    if (readMessage(ChallengeShape, plain) === null) {
      return refuse(CloseCode.malformed, 'the handshake challenge is malformed')
    }
    this.#secret =
      this.#secrets.find((one) => isSame(proof, proofOf(one, 'acceptor', this.hello, plain))) ?? this.#secret
    const answer = proofOf(this.#secret, 'dialer', this.hello, plain)
    if (proof !== '') return this.#proved(proof, plain, answer)
    this.#challenge = plain
    return { kind: 'send', text: answer }
  }

  #proved(proof: string, plain: string, answer: string): HandshakeStep {
    if (!isSame(proof, proofOf(this.#secret, 'acceptor', this.hello, plain))) {
      return refuse(CloseCode.secret, SECRETS_DIFFER)
    }
    this.#isProven = true
    const challenge = readMessage(ChallengeShape, plain)!
    if (this.#exchange !== null) {
      const transcript = `${this.hello}\n${plain}`
      this.#seal = this.#exchange.sealWith(challenge.key ?? '', this.#secret, transcript, 'dialer')
      if (this.#seal === null) return refuse(CloseCode.insecure, UNSEALED)
    }
    const { clusterId } = this.#self
    const isNew = clusterId === null && this.#lane === 'introduce'
    if (!isNew && challenge.clusterId !== clusterId) {
      if (challenge.clusterId === null) return refuse(CloseCode.empty, EMPTY_FOLDER)
      if (isRecoveryOf(challenge.clusterId, clusterId)) return refuse(CloseCode.identity, leftBehind(this.#self.nodeId))
      const reason = isRecoveryOf(clusterId, challenge.clusterId)
        ? leftBehind(challenge.nodeId)
        : otherCluster(challenge.clusterId, clusterId)
      return { kind: 'refuse', refused: { code: CloseCode.identity, reason, isOtherCluster: true } }
    }
    this.#peer = identityOf(challenge)
    return { kind: 'send', text: answer }
  }

  #welcomed(text: string, peer: PeerIdentity): HandshakeStep {
    const opened = this.#seal === null ? text : openedText(this.#seal, text)
    const welcome = opened === null ? null : readMessage(WelcomeShape, opened)
    if (welcome === null) return refuse(CloseCode.malformed, 'the handshake welcome is malformed')
    return { kind: 'done', lane: this.#lane, peer, peers: welcome.peers, text: null, seal: this.#seal }
  }
}

export interface AcceptingWorld {
  readonly self: PeerIdentity
  /** The accepted secrets. The first is used if this broker must send its proof first, as in version 1. */
  readonly secrets: readonly string[]
  /** True if the connection crosses a network without TLS, and therefore requires frame encryption. */
  readonly isExposed: boolean
  /** Returns true if the version 1 handshake must be accepted, because the cluster may contain older brokers. */
  speaksOld(): boolean
  /** Validates the identity of an authenticated dialer. Returns the reason for rejecting it, or null to accept it. */
  refusalOf(hello: Hello): Refused | null
  peers(): readonly KnownPeer[]
  /** Called when the dialer has proved the secret, before its identity is checked. */
  onProven?(hello: Hello): void
}

export class Accepting implements Handshake {
  readonly #world: AcceptingWorld
  readonly #nonce: string
  #plain = ''
  #greeting: { hello: Hello; text: string } | null = null
  #isProven = false
  #exchange: Exchange | null = null
  #seal: Seal | null = null

  constructor(world: AcceptingWorld, nonce: string) {
    this.#world = world
    this.#nonce = nonce
  }

  get isProven(): boolean {
    return this.#isProven && this.#exchange === null
  }

  receive(text: string): HandshakeStep {
    if (this.#greeting === null) return this.#greeted(text)
    return this.#isProven ? this.#judged(this.#greeting.hello) : this.#proved(text, this.#greeting)
  }

  #greeted(text: string): HandshakeStep {
    const hello = readMessage(HelloShape, text)
    if (hello === null) return refuse(CloseCode.malformed, 'the handshake hello is malformed')
    const isCurrent = hello.versions.includes(PEER_VERSION)
    if (!isCurrent && !(hello.versions.includes(OLD_PEER_VERSION) && this.#world.speaksOld())) {
      const offered = hello.versions.slice(0, 4).join(', ')
      const remedy = 'run the same version of naru'
      return refuse(
        CloseCode.version,
        `peer protocol ${PEER_VERSION} is required, but ${offered} was offered: ${remedy}`,
      )
    }
    if (hello.key !== undefined) this.#exchange = new Exchange()
    else if (this.#world.isExposed) return refuse(CloseCode.insecure, UNSEALED)
    const key = this.#exchange === null ? {} : { key: this.#exchange.publicKey }
    this.#plain = JSON.stringify({ kind: 'challenge', ...this.#world.self, nonce: this.#nonce, ...key })
    this.#greeting = { hello, text }
    // A version 1 broker reads a file of several lines as one secret.
    const { secrets } = this.#world
    const oldSecret = secrets.find((one) => one.includes('\n')) ?? secrets[0]
    const proof = isCurrent ? null : proofOf(oldSecret, 'acceptor', text, this.#plain)
    return { kind: 'send', text: proof === null ? this.#plain : `${proof}\n${this.#plain}` }
  }

  #proved(proof: string, { hello, text }: { hello: Hello; text: string }): HandshakeStep {
    const secret = this.#world.secrets.find((one) => isSame(proof, proofOf(one, 'dialer', text, this.#plain)))
    if (secret === undefined) return refuse(CloseCode.secret, SECRETS_DIFFER)
    this.#isProven = true
    this.#world.onProven?.(hello)
    if (this.#exchange !== null) {
      this.#seal = this.#exchange.sealWith(hello.key!, secret, `${text}\n${this.#plain}`, 'acceptor')
      if (this.#seal === null) return refuse(CloseCode.malformed, 'the public key in the handshake is invalid')
    }
    if (!hello.versions.includes(PEER_VERSION)) return this.#judged(hello)
    return { kind: 'send', text: proofOf(secret, 'acceptor', text, this.#plain) }
  }

  #judged(hello: Hello): HandshakeStep {
    const { self } = this.#world
    const isNew = hello.clusterId === null && hello.lane === 'introduce'
    if (!isNew && hello.clusterId !== self.clusterId) {
      return refuse(CloseCode.identity, otherCluster(self.clusterId, hello.clusterId))
    }
    if (!isNew && hello.directoryId === null) return refuse(CloseCode.malformed, 'the handshake names no data folder')
    const refused = this.#world.refusalOf(hello)
    if (refused !== null) return { kind: 'refuse', refused }
    const welcome = JSON.stringify({ kind: 'welcome', peers: this.#world.peers() })
    const text = this.#seal === null ? welcome : sealedText(this.#seal, welcome)
    return { kind: 'done', lane: hello.lane, peer: identityOf(hello), peers: [], text, seal: this.#seal }
  }
}

function sealedText(seal: Seal, text: string): string {
  return seal.close(Buffer.from(text)).toBase64()
}

/** Decrypts a base64 handshake message. Returns null if it fails authentication. */
function openedText(seal: Seal, text: string): string | null {
  const opened = seal.open(Buffer.from(text, 'base64'))
  return opened === null ? null : Buffer.from(opened).toString()
}

function refuse(code: number, reason: string): HandshakeStep {
  return { kind: 'refuse', refused: { code, reason } }
}

function leftBehind(nodeId: number): string {
  return `broker ${nodeId} was removed by naru cluster recover-quorum: stop it and run naru rejoin --as-new on its data folder`
}

function otherCluster(there: string | null, own: string | null): string {
  return `the peer is in cluster ${there}, this data folder in another cluster, ${own}`
}

function identityOf({ clusterId, nodeId, directoryId, address, processId, seedsDigest }: PeerIdentity): PeerIdentity {
  return {
    clusterId,
    nodeId,
    directoryId,
    address,
    ...(processId === undefined ? null : { processId }),
    ...(seedsDigest === undefined ? null : { seedsDigest }),
  }
}

function proofOf(secret: string, side: 'dialer' | 'acceptor', hello: string, challenge: string): string {
  return createHmac('sha256', secret).update(`naru peer ${side}\n${hello}\n${challenge}`).digest('hex')
}

function isSame(given: string, wanted: string): boolean {
  const a = Buffer.from(given)
  const b = Buffer.from(wanted)
  return a.length === b.length && timingSafeEqual(a, b)
}

function splitAtLine(text: string): [string, string] {
  const end = text.indexOf('\n')
  return end < 0 ? ['', text] : [text.slice(0, end), text.slice(end + 1)]
}
