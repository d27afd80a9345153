// The header by which a broker tells another that it passes a request of a client on to it, and whose: such a request is not passed on
// again.

export const PASSED_ON = 'naru-passed-on'
/** Its value where the first broker has created the topic for this request, which the answer is to say. Any other value says nothing. */
export const TOPIC_CREATED = 'created'
