// Package filefence publishes files and directories on a local POSIX file system under a fencing
// token.
//
// Its state lives in a hidden directory below the root. SCOPE and NAME stand for digests:
//
//	report.csv                  a file, replaced by rename
//	tables -> .fence/…/VERSION  a link to an immutable version, replaced by rename
//	.fence/owners/NAME          a link to the scope that owns the name
//	.fence/SCOPE/lock           the scope's lock file; never removed
//	.fence/SCOPE/token          the highest accepted token
//	.fence/SCOPE/stage-ID/      output that is still being written
//	.fence/SCOPE/trees/NAME/    the versions of a name, and their history
//
// A job writes its output to a staging directory. Then, holding the scope's lock file, it compares
// the token, records it durably and renames the output into place. Readers see either the old or
// the new output, even after a power failure. Directories are published as symbolic links because
// rename cannot replace a non-empty directory.
//
// A crash between recording the token and the rename leaves the old output with the new token. That
// is safe: older tokens are rejected, and the holder or its successor can publish again. A dead
// job's staging directory was never visible, so it gets no grace period. It is deleted when its
// scope next publishes below the same root.
//
// The hidden directory is created so that only accounts that may write to the root can change it.
// The modes of a name's parents below the root do not protect its versions.
//
// Network and FUSE file systems do not guarantee the necessary behavior of flock, rename and fsync.
// Known types are refused on Linux, macOS and FreeBSD. Everything below the root must be on one
// file system, and all publishers of a path must use the same root.
//
// Create the root beforehand, below a mount point, so that an unmounted disk causes an error. The
// root of "lkactor publish" is the parent directory of DEST. Include the hidden directory in
// backups, and never clean it by hand. Leave the output's directories writable, so that
// [Publisher.Prune] can delete them.
//
// A version has the mode of its source, minus the umask. What only a group may read keeps that
// group, unless the parent directory has the setgid bit. A source that would lock out the current
// readers is refused. ACLs are not copied. As with cp, the mask of the source's ACL becomes the
// group's permissions.
//
// If the root was copied by a tool that follows links, publishing fails with "readlink …: invalid
// argument". To repair the copy, run this command in the root, move each published name away, and
// publish it again:
//
//	find .fence/owners -mindepth 1 -maxdepth 1 -type d -exec rm -r {} +
package filefence
