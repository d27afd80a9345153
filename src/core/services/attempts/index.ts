export { AttemptHistory, type AttemptPage, type AttemptQuery } from './attempt-history.ts'
export { ATTEMPT_OUTCOMES, type AttemptEntry, PUSH_TRIGGERS } from './machine/entry-batch.ts'
export { ATTEMPT_PROTOCOL } from './peer-commands.ts'
export { truncateText } from './truncate-text.ts'
