// Keeps loopback ports for processes that cannot bind port 0, or that restart on the port that they had.

import { dlopen } from 'bun:ffi'

const AF_INET = 2
const SOCK_STREAM_CLOEXEC = 0x80001
const SOL_SOCKET = 1
const SO_REUSEADDR = 2

const libc = openLibc()
const reserved = new Set<number>()

/** Returns a free port, and reserves it. Use it for a process that cannot report which port it bound. */
export function findFreePort(): number {
  const listener = Bun.listen({ hostname: '127.0.0.1', port: 0, socket: { data() {} } })
  const { port } = listener
  listener.stop(true)
  reservePort(port)
  return port
}

/**
 * Stops the kernel from assigning a port to another socket until this process exits. It binds a socket that never
 * listens, so connections are refused, and a server that sets `SO_REUSEADDR` can still bind the port by its number.
 * Does nothing if a server is listening on the port, or without Linux and glibc.
 */
export function reservePort(port: number): void {
  if (libc === null || reserved.has(port)) return
  const descriptor = libc.socket(AF_INET, SOCK_STREAM_CLOEXEC, 0)
  libc.setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, Int32Array.of(1), 4)
  const address = Uint8Array.of(AF_INET, 0, port >> 8, port & 0xff, 127, 0, 0, 1, ...new Uint8Array(8))
  if (libc.bind(descriptor, address, address.length) === 0) reserved.add(port)
  else libc.close(descriptor)
}

function openLibc() {
  try {
    return dlopen('libc.so.6', {
      socket: { args: ['int', 'int', 'int'], returns: 'int' },
      setsockopt: { args: ['int', 'int', 'int', 'ptr', 'u32'], returns: 'int' },
      bind: { args: ['int', 'ptr', 'u32'], returns: 'int' },
      close: { args: ['int'], returns: 'int' },
    }).symbols
  } catch {
    return null
  }
}
