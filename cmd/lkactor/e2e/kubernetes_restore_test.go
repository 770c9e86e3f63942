//go:build linux && integration

package e2e

import "strings"

// checkRestore continues TestKubernetes with the blocks about a restore. The last job had the
// given token.
func checkRestore(k *kubelet, guide []shellBlock, asAdmin, runJob string, token int64) {
	stopMembers := scriptWith(k.t, guide, "--replicas=0")
	restore := scriptWith(k.t, guide, "generic lkactor-backup")
	addMembers := scriptWith(k.t, guide, "cluster add")
	nextJob := func(name string) {
		script := strings.ReplaceAll(runJob, "export-now", name)
		k.complete(k.startScript(script))
		token = checkJobOutput(k, name, token)
	}

	k.complete(k.startScript(asAdmin + "lkactor run --lock kept --min-hold 1h -- true; lkactor backup monday.backup"))
	nextJob("after-backup")
	k.complete(k.startScript(stopMembers))
	k.complete(k.startScript(restore))
	awaitUnready(k, "lkactor-1", "lkactor cluster add")
	k.complete(k.startScript(asAdmin + addMembers))
	k.await(asAdmin+"lkactor cluster status", `^NAME.*\n(\S+ +\S+ +(leader|follower).*\n){3}$`)
	k.run(asAdmin+"lkactor locks kept", 0, `\nkept +min-hold`)
	nextJob("after-restore")
}

// checkMoveToSingleServer restores another server's backup on a single server that has just been
// deployed. It changes the blocks about a restore as their text says.
func checkMoveToSingleServer(k *kubelet, guide []shellBlock, asAdmin string) {
	backUpOldSetup(k.shell, "monday.backup")
	forSingleServer := strings.NewReplacer("lkactor-{0,1,2}", "lkactor-0", "--replicas=3", "--replicas=1")
	stopServer := forSingleServer.Replace(scriptWith(k.t, guide, "--replicas=0"))
	restore := forSingleServer.Replace(scriptWith(k.t, guide, "generic lkactor-backup"))
	_, resumeJobs, _ := strings.Cut(scriptWith(k.t, guide, "cluster add"), "\ndone\n") // there are no members to add

	k.complete(k.startScript(stopServer))
	k.complete(k.startScript(restore))
	k.complete(k.startScript(resumeJobs + "kubectl -n lkactor rollout status statefulset/lkactor"))
	k.run(asAdmin+showMovedState, 0, movedState)
	k.run("rm monday.backup", 0, "") // checkRestore needs the name
}
