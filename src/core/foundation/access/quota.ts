// The quotas of an API key, enforced on each broker separately. An omitted quota uses the broker's default.

const QUOTAS = ['requestsPerS', 'produceBytesPerS', 'fetchBytesPerS', 'waiting'] as const
export const QUOTA_MAX = 2 ** 40

export type Quota = Readonly<Partial<Record<(typeof QUOTAS)[number], number>>>

/** Returns true if a stored or received value is a valid quota. */
export function isQuota(value: unknown): value is Quota {
  if (typeof value !== 'object' || value === null) return false
  return Object.entries(value).every(
    ([name, most]) => (QUOTAS as readonly string[]).includes(name) && isValidQuotaValue(most),
  )
}

function isValidQuotaValue(most: unknown): boolean {
  return Number.isSafeInteger(most) && Number(most) >= 1 && Number(most) <= QUOTA_MAX
}
