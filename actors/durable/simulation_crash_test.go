package durable

import (
	"path/filepath"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// freeze waits until all other goroutines are blocked. They stay so until the caller wakes one or
// sleeps. The caller must call thaw.
func (f *fleet) freeze() (thaw func()) {
	f.freezing <- struct{}{}
	synctest.Wait()
	return func() { <-f.freezing }
}

// rehearseCrash checks that a member could start if it crashed now. That is much cheaper than a
// crash, and so reaches many more of the rare writes.
func (f *fleet) rehearseCrash(name string, d *simDisk) {
	thaw := f.freeze()
	defer thaw()
	if d.isOff() {
		return
	}
	if m := f.named(name); m != nil {
		f.audit.recordMembers(m.parts.self, m.parts.node.Members())
	}
	if err := f.checkImage(name, d); err != nil {
		f.trace.failf("a member cannot start: if %s crashed now: %v", name, err)
	}
}

// checkImage opens a copy of a disk. The caller must have called freeze.
func (f *fleet) checkImage(name string, d *simDisk) error {
	image, err := d.volume.image(f.rng, historyDir)
	if err != nil {
		return err
	}
	dir := filepath.Join(f.dir, "copy")
	if err := image.writeTo(dir); err != nil {
		return err
	}
	s, contents, err := store.Open(filepath.Join(dir, simDataDir), store.Options{})
	if err != nil {
		return err
	}
	f.audit.checkStart(name, s, contents)
	return s.Close()
}

// cutPower cuts the power of members at the same instant. Their directories then hold what a disk
// could hold after that.
func (f *fleet) cutPower(members ...*simMember) {
	images := make([]diskImage, len(members))
	thaw := f.freeze()
	for i, m := range members {
		var err error
		images[i], err = m.disk.volume.image(f.rng, "")
		if err != nil {
			f.trace.failf("reading the disk of %s: %v", m.Member(), err)
		}
		f.trace.eventf("%s loses power", m.Member())
	}
	f.halt(members, thaw)
	for i, m := range members {
		f.replaceVolume(m.Member(), images[i])
	}
}

// kill ends the processes of members at the same instant. What they have not synced stays in the
// page cache, where a later power cut can still lose it.
func (f *fleet) kill(members ...*simMember) {
	thaw := f.freeze()
	for _, m := range members {
		f.trace.eventf("%s is killed", m.Member())
	}
	f.halt(members, thaw)
}

// halt stops frozen members without letting them sync or send anything, and calls thaw.
func (f *fleet) halt(members []*simMember, thaw func()) {
	// No write may succeed after its image, so all disks fail before any goroutine wakes.
	for _, m := range members {
		f.audit.recordMembers(m.parts.self, m.parts.node.Members())
		f.forget(m)
		m.disk.turnOff()
	}
	for _, m := range members {
		m.parts.cancel()
		m.disk.interrupt()
		f.network.crash(address(m.Member()))
	}
	thaw()
	for _, m := range members {
		m.scope.close() // this stops the engine and closes the journal
	}
}
