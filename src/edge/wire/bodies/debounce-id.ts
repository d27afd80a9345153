// The syntax of a debounce id. It is shorter than a resource name, because the id index stores it with a prefix.

export const DEBOUNCE_ID_PATTERN = /^[A-Za-z0-9._:-]{1,200}$/
export const DEBOUNCE_ID_RULE = 'must have 1 to 200 characters from A-Z a-z 0-9 . _ : -'

export function isValidDebounceId(value: unknown): value is string {
  return typeof value === 'string' && DEBOUNCE_ID_PATTERN.test(value)
}
