/** The programs that run the client in tests. */
export const CLIENT_RUNTIMES = ['bun', 'node']
