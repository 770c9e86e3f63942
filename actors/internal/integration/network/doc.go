// Package network tests that jobs survive slow DNS, distance, packet loss and silent connections.
//
// Members, jobs and name servers run on hosts, each of which has its own network namespace. A
// router in the test process delays and drops single IP packets, so the kernel's real TCP and the
// real resolvers handle the faults. No packet can leave these namespaces.
//
// The tests need Linux, root, ip, nft, prlimit and python3. They build the lkactor binary, which
// the test cache cannot track, so run them with -count:
//
//	go test -C actors/internal/integration -tags integration -count 1 ./network
//
// By default, they use few jobs and lose no packet by chance. On an idle machine, flags turn them
// into measurements. TestSafeTTL then prints how many jobs a failover stops for each TTL and round
// trip:
//
//	go test -tags integration -v -count 5 -timeout 30m -run Distant -jobs 36 -loss 0.01 -member-rtt 120ms
//	go test -tags integration -v -timeout 30m -run SafeTTL -ttl 6s,15s -rtt 50ms,1s -loss 0.01
package network
