// Encrypts frames between brokers that communicate over a network without TLS. Each direction of a channel has its own
// key, derived from the cluster secret and an ephemeral X25519 exchange. An attacker cannot read frames, or modify,
// replay, reorder, drop or reflect them undetected. A later leak of the cluster secret does not expose earlier traffic.
//
// The cipher is AES-256-GCM. The frame counter is the nonce, so a nonce is never reused with the same key.

import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
} from 'node:crypto'
import { freeUnsharedBytes } from '../../host/index.ts'
import { PEER_FRAME_BYTES_MAX } from '../peer-message-assembler.ts'

const CIPHER = 'aes-256-gcm'
const KEY_BYTES = 32
const NONCE_BYTES = 12
const TAG_BYTES = 16

/**
 * Shared buffer for encrypted frames. Reuse is safe because a socket copies each frame before the next is encrypted.
 */
const buffer = new Uint8Array(PEER_FRAME_BYTES_MAX + TAG_BYTES)

export type HandshakeRole = 'dialer' | 'acceptor'

/** One side of an ephemeral X25519 key exchange. Each channel gets a new key pair. */
export class EphemeralKeyExchange {
  readonly #privateKey: KeyObject
  /** The public key, which is sent unencrypted in the handshake. */
  readonly publicKey: string

  constructor() {
    const { privateKey, publicKey } = generateKeyPairSync('x25519')
    this.#privateKey = privateKey
    this.publicKey = publicKey.export({ format: 'jwk' }).x!
  }

  /**
   * Derives the channel's cipher from the peer's public key, the cluster secret and the handshake transcript. Returns
   * null if the peer's key is invalid.
   */
  deriveCipher(otherKey: string, clusterSecret: string, transcript: string, side: HandshakeRole): FrameCipher | null {
    let shared: Buffer
    try {
      const publicKey = createPublicKey({ key: { kty: 'OKP', crv: 'X25519', x: otherKey }, format: 'jwk' })
      shared = diffieHellman({ privateKey: this.#privateKey, publicKey })
    } catch {
      return null
    }
    const salt = createHash('sha256').update(transcript).digest()
    const deriveKey = (sender: HandshakeRole): Uint8Array => {
      const secret = Buffer.concat([shared, Buffer.from(clusterSecret)])
      return new Uint8Array(hkdfSync('sha256', secret, salt, `naru/lane ${sender}`, KEY_BYTES))
    }
    return new FrameCipher(deriveKey(side), deriveKey(side === 'dialer' ? 'acceptor' : 'dialer'))
  }
}

export class FrameCipher {
  readonly #ownKey: Uint8Array
  readonly #otherKey: Uint8Array
  readonly #sent = new NonceCounter()
  readonly #received = new NonceCounter()

  constructor(ownKey: Uint8Array, otherKey: Uint8Array) {
    this.#ownKey = ownKey
    this.#otherKey = otherKey
  }

  /** Encrypts the next outgoing frame. The result is valid only until the next frame is encrypted on any channel. */
  encrypt(frame: Uint8Array): Uint8Array {
    const cipher = createCipheriv(CIPHER, this.#ownKey, this.#sent.next())
    const encrypted = cipher.update(frame)
    buffer.set(encrypted)
    freeUnsharedBytes(encrypted)
    cipher.final()
    buffer.set(cipher.getAuthTag(), frame.length)
    return buffer.subarray(0, frame.length + TAG_BYTES)
  }

  /** Decrypts the next incoming frame. Returns null if the frame was modified or is out of sequence. */
  decrypt(sealed: Uint8Array): Uint8Array | null {
    if (sealed.length < TAG_BYTES) return null
    const decipher = createDecipheriv(CIPHER, this.#otherKey, this.#received.next())
    const end = sealed.length - TAG_BYTES
    decipher.setAuthTag(sealed.subarray(end))
    const frame = decipher.update(sealed.subarray(0, end))
    try {
      decipher.final()
    } catch {
      return null
    }
    return frame
  }
}

/** A frame counter that is used as the AES-GCM nonce. */
class NonceCounter {
  readonly #bytes = Buffer.alloc(NONCE_BYTES)
  #count = 0

  /** Returns the next nonce. The buffer is overwritten by the following call. */
  next(): Uint8Array {
    this.#bytes.writeUIntBE(this.#count++, NONCE_BYTES - 6, 6)
    return this.#bytes
  }
}
