// This constant is separate from the topic list's schemas, so that `naru topic` can use it without loading them.

/** The sort orders of the topic list. `name` is ascending, and all others are descending. */
export const TOPIC_LIST_SORT_KEYS = ['name', 'records', 'bytes', 'in', 'out'] as const
