// Package transport is the part of the client that delivers requests to a lock service. It is
// plumbing, with no compatibility promise: programs use package client.
//
// A [Client] retries each request until it has a response. If it was dialed, it also batches
// requests and chooses among the members. It has no sessions or leases. It looks at a request only
// to decide in which queue it waits, and whether it may be repeated or parked. The service parks a
// request by holding it as a long poll, as it does with an acquire that waits for its lock.
//
// Concurrent requests share a Batch call; see batcher. A busy client sends those that come one at a
// time on a WebSocket; see shortcut.
//
// # Choosing a member
//
// A member can freeze without closing its connections, and a keepalive cannot wait for that to time
// out. The transport therefore races each request: it adds attempts on further routes until one is
// answered. A route is a connection that is dialed on first use. The routes form a ring, which has
// the endpoints in random order, so that a fleet spreads over the members. It has each of them
// twice, and at least four routes, so a silent connection or a load balancer needs no special case.
//
//  1. Send the request on the current route. If it has no answer after its retry interval, send it on
//     the next route too, and leave the first attempt running. With five members, add two routes,
//     because two can fail together.
//  2. Add another route after a time t, then after 2t, 4t and 8t. t is what a new route needs: 1 s
//     for a lost packet, plus three times the latency of the fastest response so far. The first of
//     these routes is the second route to the current member, the only member known to be
//     reachable. The others follow in the ring's order.
//  3. A keepalive has a third of the TTL before lkactor run stops its job. Its retry interval is
//     therefore the keepalive interval minus 2t, if that is longer than the usual one. Rule 2 of
//     this list then begins with a wait of half the remaining keepalive interval, but at least 1 s,
//     and doubles that. With the default TTL and nearby members A, B and C, a keepalive goes to A
//     at 0 s, B at 3 s, A on a new connection at 4 s, and C at 6 s.
//  4. The first answer wins, and leases count from the time at which that attempt was sent. Its
//     route becomes the current one, unless the current one has answered other calls meanwhile.
//     Attempts on the previous route move to the new one.
//  5. If a route breaks, rejects the client or has no answer for 20 s, go on to the next after a
//     backoff. Close its connection, unless it is the current one. If the request is running on
//     every route, close and redial the next one in order that is not current. A new connection
//     reloads the credentials. A reload may add or replace the CAs, the client certificate and the
//     API key. It never removes one, or changes another TLS setting. If it fails, keep the old
//     ones.
//  6. If a member answers NOT_LOGGED or OUTCOME_UNKNOWN, repeat the request there, because the
//     others probably have no leader either. Rules 1 and 2 still add routes. On such a route, and
//     on one that is new or has failed, calls go one at a time until one is answered, which limits
//     the load during an outage. Keepalives wait only for each other.
//  7. Write, Delete and admin calls are never raced. They take the current route if it has answered
//     within the last second, and otherwise race a probe first. That is ListEvents with the body
//     {}, which needs a leader. A probe's retry interval is 2 s, so that a fleet that starts at
//     once does not dial twice.
//  8. Callers with short timeouts would never reach a second route. So note when the earliest call
//     began that was sent and given up since the current route last answered; parked calls don't
//     count. Once a caller gives up 250 ms or more after that time, begin each race on two routes,
//     until there is an answer. Each further round of calls that give up moves the second route on
//     by one. Let a dial finish after its caller has left. Keepalives are exempt. Over HTTP/1.1, a
//     canceled request closes its connection, so a timeout must still cover a dial and one request.
//  9. Fail once most endpoints have rejected the client and the others have been tried. A client
//     that has been connected first retries for 15 s, because credentials may be rotating. If a
//     client runs out of time after some endpoints have rejected it, and none has ever accepted it,
//     report a rejection instead of an outage. A member that answers that it has no leader has
//     accepted the client.
//
// Look up all endpoints at the start, and keep their last good addresses. Look a name up again for
// every new connection, because members can move. Use the old addresses if that fails or takes more
// than 250 ms, and let the lookup finish. Without TLS, forget them once the DNS says that the name
// does not exist; a connection made before that answer stays open. A client still needs the DNS to
// find a member that has moved since it last dialed it.
//
// A name can have the addresses of several members, as a headless Service does. A frozen member
// still accepts connections, so it is not enough to dial the addresses in order. Treat each one as
// an endpoint:
//
//   - Number the servers. Split the name's addresses into IPv4 and IPv6, and sort each list without
//     duplicates. The name has n servers, the length of the longer list, and server i has entry i
//     of each. So localhost is one server. n is 1 for an IP address, behind a proxy, and while no
//     address is known.
//   - An endpoint is a name and a number k, so it stays valid if members move. To dial it, look the
//     name up as above, and connect to server k mod n, in the IP version of the answer's first
//     address. If that address refuses or has not connected after 250 ms, add the server's other
//     address. The first connection wins. TLS verifies the name.
//   - Build the ring from a random k: endpoint k of each name, then k + 1 of each name that has two
//     servers, and so on, up to nine for a name. The members in rule 1 and the majority in rule 9
//     count these endpoints.
//   - Check each n against the latest lookup before you add a route to a race, and before you apply
//     rule 9. If one has changed, rebuild the ring from the current route's k. Keep the routes
//     whose endpoints remain, and close the others. Each race then starts its order again from the
//     current route, and skips the routes on which it is running.
package transport
