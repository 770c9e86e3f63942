package randomlog

// The moves below are of many operations. They end in a deadlock if nothing stands
// in their way.

// cycle lets two to four clients take a lock each and then ask for the next
// one's.
func (m *maker) cycle() { m.makeCycle(0) }

// crowdedCycle is a cycle in whose queues others wait before it closes.
func (m *maker) crowdedCycle() { m.makeCycle(2 + m.rng.IntN(8)) }

func (m *maker) makeCycle(crowd int) {
	size := min(2+m.rng.IntN(3), len(m.clients), len(m.locks))
	if size < 2 {
		m.acquire()
		return
	}
	m.clear()
	clients, locks := m.some(m.clients, size), m.some(m.locks, size)
	for _, i := range m.rng.Perm(size) {
		m.pause()
		m.ask(clients[i], locks[i], m.percent(m.p.shared/2))
	}
	for range crowd {
		m.pause()
		client, _ := m.find(idles)
		m.ask(client, pick(m, locks), m.percent(m.p.shared))
	}
	for _, i := range m.rng.Perm(size) {
		m.pause()
		m.ask(clients[i], locks[(i+1)%size], m.percent(m.p.shared/2))
	}
}

// readersCycle lets one client hold a lock that several readers of another lock
// ask for, and then ask for the one they read.
func (m *maker) readersCycle() {
	size := min(2+m.rng.IntN(4), len(m.clients))
	if size < 3 || len(m.locks) < 2 {
		m.acquire()
		return
	}
	m.clear()
	clients, locks := m.some(m.clients, size), m.some(m.locks, 2)
	writer, readers := clients[0], clients[1:]
	m.ask(writer, locks[0], false)
	for _, reader := range readers {
		m.pause()
		m.ask(reader, locks[1], true)
	}
	for _, reader := range readers {
		m.pause()
		m.ask(reader, locks[0], m.percent(m.p.shared))
	}
	m.pause()
	m.ask(writer, locks[1], false)
}

// clear lets everything end, as a rule: otherwise most clients would be busy.
func (m *maker) clear() {
	if m.percent(knowing) {
		m.jump()
	}
}

// pause lets little time pass or none, so that the first leases of a cycle are still
// there when it closes.
func (m *maker) pause() {
	if m.percent(15) {
		m.now++
	}
}

// some gives n different ones of a list, in random order.
func (m *maker) some(list []string, n int) []string {
	var chosen []string
	for _, i := range m.rng.Perm(len(list))[:n] {
		chosen = append(chosen, list[i])
	}
	return chosen
}
