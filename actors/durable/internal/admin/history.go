package admin

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// listHistoryPath responds with a binary pb.ListHistoryResponse for the receiver's own files.
	listHistoryPath = "/history/list"
	// readHistoryPath takes the number of a file's first command, and responds with that file.
	readHistoryPath = "/history/read"

	// historyRate limits the uncompressed bytes that a member reads from its history per second,
	// for all callers together. It reads up to historyBurst bytes without a pause.
	historyRate  = 8 << 20
	historyBurst = 64 << 10
	// listedFileBytes is charged for reading the start of a file.
	listedFileBytes = 4 << 10
	// listTimeout and maxListBytes limit another member's list. They allow for 40,000 files, which
	// is over four years of one file per hour.
	listTimeout  = 20 * time.Second
	maxListBytes = 4 << 20
)

// A History serves the history files of all members. Stored values never leave the member that has
// the file. Files are identified by number, so no name from the network becomes part of a path. A
// History is safe for concurrent use.
type History struct {
	cluster *cluster
	dir     string
	limiter *rate.Limiter
}

// NewHistory returns a History for a member whose own files are in dir.
func NewHistory(a *Admin, dir string) *History {
	return &History{
		cluster: a.cluster,
		dir:     dir,
		limiter: rate.NewLimiter(historyRate, historyBurst),
	}
}

// Register makes a server accept the other members' requests for this member's files.
func (h *History) Register(server *peer.Server) {
	server.Handle(listHistoryPath, peer.KnownMembers, h.serveList)
	server.Handle(readHistoryPath, peer.KnownMembers, h.serveRead)
}

// pacer returns a function that keeps its caller within historyRate.
func (h *History) pacer(ctx context.Context) func(cost int) error {
	owed := 0
	return func(cost int) error {
		owed += cost
		for owed >= historyBurst {
			owed -= historyBurst
			if err := h.limiter.WaitN(ctx, historyBurst); err != nil {
				return err
			}
		}
		return nil
	}
}

// List returns the files of all members that respond.
func (h *History) List(ctx context.Context) (*pb.ListHistoryResponse, error) {
	if err := h.cluster.checkJoined(); err != nil {
		return nil, err
	}
	stats, err := h.cluster.Replica.Stats()
	if err != nil {
		return nil, err
	}

	members := h.cluster.Node.Members().Members
	lists := make([]*pb.ListHistoryResponse, len(members))
	var listing sync.WaitGroup
	for i, m := range members {
		listing.Go(func() {
			list, err := h.listOf(ctx, m)
			if err != nil {
				problem := fmt.Sprintf("cannot list the history of member %q: %v", m.Name, err)
				list = &pb.ListHistoryResponse{Problems: []string{problem}}
			}
			lists[i] = list
		})
	}
	listing.Wait()

	all := &pb.ListHistoryResponse{Member: h.cluster.Self.Name, Applied: stats.Applied}
	for _, list := range lists {
		proto.Merge(all, list)
	}
	return all, ctx.Err()
}

func (h *History) listOf(ctx context.Context, m member.Member) (*pb.ListHistoryResponse, error) {
	if m.ID == h.cluster.Self.ID {
		return h.listOwn(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	response, err := h.cluster.Dialer.Post(ctx, m, listHistoryPath, nil)
	if err != nil {
		return nil, err
	}
	defer response.Close()
	data, err := io.ReadAll(http.MaxBytesReader(nil, response, maxListBytes))
	if err != nil {
		return nil, err
	}
	list := new(pb.ListHistoryResponse)
	return list, proto.Unmarshal(data, list)
}

func (h *History) listOwn(ctx context.Context) (*pb.ListHistoryResponse, error) {
	names, err := history.List(h.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// A file has two names while it is being compressed.
	names = slices.CompactFunc(names, func(a, b string) bool {
		return history.FirstCommand(a) == history.FirstCommand(b)
	})

	list := new(pb.ListHistoryResponse)
	pace := h.pacer(ctx)
	for _, name := range names {
		if err := pace(listedFileBytes); err != nil {
			return nil, err
		}
		file, err := h.stat(name)
		if err != nil {
			list.Problems = append(list.Problems, err.Error())
			continue
		}
		list.Files = append(list.Files, file)
	}
	return list, nil
}

// stat describes one of this member's files, or returns why it must not be served.
func (h *History) stat(name string) (*pb.HistoryFile, error) {
	self := h.cluster.Self.Name
	file, cluster, err := history.Stat(filepath.Join(h.dir, name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("member %q has no %s; it may have been deleted to free space", self, name)
	case err != nil: // it may quote a stored value
		return nil, fmt.Errorf("member %q cannot read %s", self, name)
	case cluster != "" && cluster != h.cluster.Joiner.Cluster().String():
		// Commands are matched by their numbers, which mean nothing in another cluster.
		return nil, fmt.Errorf("%s of member %q is from another cluster, or from before a restore; "+
			"move it out of the data directory", name, self)
	}
	file.Member = self
	return file, nil
}

func (h *History) serveList(w http.ResponseWriter, r *http.Request, _ peer.Sender) error {
	list, err := h.listOwn(r.Context())
	if err != nil {
		return err
	}
	data, err := proto.Marshal(list)
	if err != nil {
		return err
	}
	_, _ = w.Write(data) // it fails only if the sender has gone
	return nil
}

// Read writes a member's file to out, redacted and compressed.
func (h *History) Read(ctx context.Context, name string, firstCommand uint64, out io.Writer) error {
	if name == h.cluster.Self.Name {
		file, err := h.open(firstCommand)
		if err != nil {
			return err
		}
		defer file.Close()
		return h.redact(ctx, file, out)
	}

	members := h.cluster.Node.Members().Named(name)
	if len(members) == 0 {
		return fmt.Errorf("there is no member %.128q", name)
	}
	// A connection of its own keeps the file from delaying Raft's messages.
	number := strings.NewReader(strconv.FormatUint(firstCommand, 10))
	response, err := h.cluster.Dialer.Post(ctx, members[0], readHistoryPath, number)
	if err != nil {
		return err
	}
	defer response.Close()
	_, err = io.Copy(out, response)
	return err
}

func (h *History) serveRead(w http.ResponseWriter, r *http.Request, _ peer.Sender) error {
	var firstCommand uint64
	if err := json.NewDecoder(io.LimitReader(r.Body, maxActionBytes)).Decode(&firstCommand); err != nil {
		return fmt.Errorf("invalid number of a history file: %w", err)
	}
	file, err := h.open(firstCommand)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := h.redact(r.Context(), file, w); err != nil {
		panic(http.ErrAbortHandler) // a response that ended normally would pass for a whole file
	}
	return nil
}

// open returns a file up to its present end. A busy member could otherwise extend it faster than
// historyRate.
func (h *History) open(firstCommand uint64) (io.ReadCloser, error) {
	name := history.FileName(firstCommand)
	if _, err := h.stat(name); err != nil {
		return nil, err
	}
	file, err := history.Open(filepath.Join(h.dir, name))
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(file, info.Size()), file}, nil
}

func (h *History) redact(ctx context.Context, file io.Reader, out io.Writer) error {
	// Charge for the setup too, which is most of the work for a small file.
	pace := h.pacer(ctx)
	if err := pace(historyBurst); err != nil {
		return err
	}
	zip, _ := gzip.NewWriterLevel(out, gzip.BestSpeed) // the level is valid
	if err := history.Redact(zip, file, pace); err != nil {
		return err
	}
	return zip.Close()
}
