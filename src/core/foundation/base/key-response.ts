// Recognizes the broker's response to a read of a key. Its body is the user's value, so only its headers can prove that.

/**
 * The ETag of a key: its offset, and the leader epoch and append time in base 36. A proxy that compresses the body may
 * weaken the tag or append the coding. Since 2009, the time cannot be read as hexadecimal, unlike Apache's tags of files.
 */
const KEY_ETAG = /^(?:W\/)?"(\d+)-[0-9a-z]+-(?:[g-z]|1[0-9a-z])[0-9a-z]{7}(?:-[a-z]+)?"$/

/** Returns the offset of the key's record, or null if the response is not a broker's. A proxy may hide `Naru-Offset`. */
export function offsetOfKeyResponse(headers: { get(name: string): string | null }): number | null {
  const offset = headers.get('naru-offset') ?? KEY_ETAG.exec(headers.get('etag') ?? '')?.[1]
  return offset === undefined ? null : Number(offset)
}
