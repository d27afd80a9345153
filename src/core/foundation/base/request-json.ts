// Serializes the body of an API request. `JSON.stringify` turns `NaN`, `Infinity` and an invalid date into null, which
// resets a setting. They are sent as text instead, so that the broker rejects them with the setting's name and range.

/** The settings that are unlimited by default. `Infinity` is sent as their value for "unlimited". */
const UNLIMITED: ReadonlyMap<string, -1 | null> = new Map([
  ['retentionBytes', -1],
  ['replicaLagMessagesMax', -1],
  ['archiveRetentionMs', -1],
  ['archiveRetentionBytes', -1],
  ['compactionLagMsMax', -1],
  ['ratePerS', null],
  ['ratePerKeyPerS', null],
  ['inFlightMax', null],
  ['inFlightPerKeyMax', null],
  ['expiresAt', null],
  ['ttlMs', null],
  ['delayMaxMs', null],
])

/** Like `JSON.stringify`, but turns no setting into null. A `value` or `values` field is application data, not a setting. */
export function stringifyRequest(body: unknown): string {
  const applicationData = new Set<unknown>()
  return JSON.stringify(body, function (this: Record<string, unknown>, name: string, value: unknown): unknown {
    if (typeof value === 'bigint') return String(value)
    if (name === 'value' || name === 'values' || applicationData.has(this)) {
      if (typeof value === 'object') applicationData.add(value)
      return value
    }
    if (value === Infinity && UNLIMITED.has(name)) return UNLIMITED.get(name)
    const becomesNull =
      typeof value === 'number' ? !Number.isFinite(value) : value === null && Number.isNaN(this[name]?.valueOf())
    return becomesNull ? String(this[name]) : value
  })
}
