// Package publish implements "lkactor publish" and "lkactor resolve", which write and find fenced
// versions of a file or directory, on a local disk or in S3. The token comes from the environment
// that "lkactor run" sets.
package publish
