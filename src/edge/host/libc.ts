// Loads functions of the C library.

import { dlopen, type FFIFunction, type Library } from 'bun:ffi'

const LIBC_NAMES =
  process.platform === 'darwin'
    ? ['libSystem.B.dylib']
    : ['libc.so.6', `libc.musl-${process.arch === 'arm64' ? 'aarch64' : 'x86_64'}.so.1`]

/** Returns null if the library or one of the functions is missing. */
export function loadLibc<Functions extends Record<string, FFIFunction>>(
  functions: Functions,
): Library<Functions>['symbols'] | null {
  for (const name of LIBC_NAMES) {
    try {
      return dlopen(name, functions).symbols
    } catch {
      // Try the next libc name.
    }
  }
  return null
}
