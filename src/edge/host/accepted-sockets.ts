// Inspects a port's accepted connections through the kernel. Bun exposes a connection only after it has received
// complete request headers, so this is needed to find and close connections that never send them. Nor does
// Bun report how much of a WebSocket frame it has read.
//
// It calls libc on file descriptors and is available only on Linux.

import { ptr } from 'bun:ffi'
import { loadLibc } from './libc.ts'

/** The bytes that a connection has received since it was opened. */
export interface ConnectionInput {
  readonly readBytes: number
  /** The bytes that are waiting in the kernel. */
  readonly unreadBytes: number
}

export interface AcceptedSocketInspector {
  /**
   * Returns the remote port of a descriptor. Returns 0 if it is closed, a file, an outgoing connection, or a connection
   * to another local port.
   */
  peerPortOf(descriptor: number): number
  /** Returns the remote IP address of a connection, in the form that Bun uses. */
  peerAddressOf(descriptor: number): string | null
  inputOf(descriptor: number): ConnectionInput | null
  /** Shuts down the connection in both directions. Bun then reads end-of-file and closes the descriptor. */
  shutDown(descriptor: number): void
}

const FUNCTIONS = {
  getpeername: { args: ['i32', 'ptr', 'ptr'], returns: 'i32' },
  getsockname: { args: ['i32', 'ptr', 'ptr'], returns: 'i32' },
  shutdown: { args: ['i32', 'i32'], returns: 'i32' },
  setsockopt: { args: ['i32', 'i32', 'i32', 'ptr', 'u32'], returns: 'i32' },
  getsockopt: { args: ['i32', 'i32', 'i32', 'ptr', 'ptr'], returns: 'i32' },
  ioctl: { args: ['i32', 'u64', 'ptr'], returns: 'i32' },
  inet_ntop: { args: ['i32', 'ptr', 'ptr', 'u32'], returns: 'cstring' },
} as const

/**
 * Size of `struct sockaddr_storage`. It starts with the family in host byte order, followed by the port in network byte
 * order for both IPv4 and IPv6.
 */
const ADDRESS_BYTES = 128
const FAMILY_INET = 2
const FAMILY_INET6 = 10
/** The positions of the IP address in `struct sockaddr_in` and `struct sockaddr_in6`. */
const INET_ADDRESS_AT = 4
const INET6_ADDRESS_AT = 8
const IPPROTO_TCP = 6
const TCP_INFO = 11
/** The index of `tcpi_bytes_received` among the 64-bit words of `struct tcp_info`, since Linux 4.1. */
const BYTES_RECEIVED_WORD = 16
const FIONREAD = 0x541b
const SHUT_RDWR = 2
const SOL_SOCKET = 1
const SO_ATTACH_REUSEPORT_CBPF = 51
const BPF_RETURN = 6

/** Creates an inspector for the connections accepted on `port`. Returns null on unsupported platforms. */
export function inspectAcceptedSockets(port: number): AcceptedSocketInspector | null {
  const libc = process.platform === 'linux' ? loadLibc(FUNCTIONS) : null
  if (libc === null) return null
  const address = new Uint8Array(ADDRESS_BYTES)
  const length = new Uint32Array(1)
  const text = new Uint8Array(ADDRESS_BYTES)
  const info = new BigUint64Array(BYTES_RECEIVED_WORD + 1)
  const unread = new Int32Array(1)
  const portOf = (getAddress: typeof libc.getpeername, descriptor: number): number => {
    length[0] = ADDRESS_BYTES
    if (getAddress(descriptor, address, length) !== 0) return 0
    const [family, , portHigh, portLow] = address
    return family === FAMILY_INET || family === FAMILY_INET6 ? (portHigh << 8) | portLow : 0
  }
  return {
    peerPortOf(descriptor) {
      const peerPort = portOf(libc.getpeername, descriptor)
      return peerPort !== 0 && portOf(libc.getsockname, descriptor) === port ? peerPort : 0
    },
    peerAddressOf(descriptor) {
      if (portOf(libc.getpeername, descriptor) === 0) return null
      const [family] = address
      const ip = address.subarray(family === FAMILY_INET ? INET_ADDRESS_AT : INET6_ADDRESS_AT)
      return String(libc.inet_ntop(family, ip, text, text.length))
    },
    inputOf(descriptor) {
      length[0] = info.byteLength
      // In this order, bytes that arrive between the two calls do not count as read.
      if (libc.getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, info, length) !== 0) return null
      if (libc.ioctl(descriptor, FIONREAD, unread) !== 0) return null
      return { readBytes: Number(info[BYTES_RECEIVED_WORD]) - unread[0], unreadBytes: unread[0] }
    },
    shutDown(descriptor) {
      libc.shutdown(descriptor, SHUT_RDWR)
    },
  }
}

/**
 * Directs all new connections on a shared port to this process's newest listener. By default, Linux distributes
 * connections among all listeners, and it resets the connections that are still queued on a listener when that listener
 * closes. Does nothing on other platforms. `descriptors` is the process's descriptor limit.
 */
export function preferNewestListener(port: number, listeners: number, descriptors: number): void {
  const libc = process.platform === 'linux' ? loadLibc(FUNCTIONS) : null
  if (libc === null) return
  // A one-instruction BPF filter that returns the index of the newest listener in the port's reuse group.
  const instruction = new Uint32Array([BPF_RETURN, listeners - 1])
  const program = new BigUint64Array([1n, BigInt(ptr(instruction))])
  const address = new Uint8Array(ADDRESS_BYTES)
  const length = new Uint32Array(1)
  for (let descriptor = 0; descriptor < descriptors; descriptor++) {
    length[0] = ADDRESS_BYTES
    if (libc.getsockname(descriptor, address, length) !== 0 || ((address[2] << 8) | address[3]) !== port) continue
    // The call fails for sockets that are not listeners.
    if (libc.setsockopt(descriptor, SOL_SOCKET, SO_ATTACH_REUSEPORT_CBPF, program, program.byteLength) === 0) return
  }
}
