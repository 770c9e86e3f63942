package bench_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
	"github.com/leasekeeper/lkactor/actors/testutil/texttest"
)

// maxRuntime keeps the sum of all run times far from an overflow.
const maxRuntime = 365 * 24 * time.Hour

// A recordedTask is one task of a workflow that has run before.
type recordedTask struct {
	ID      string
	Parents []int // the indexes of the tasks that must have finished
	Inputs  []string
	Outputs []string
	Work    time.Duration
}

// wfFormat is the part of WfCommons' WfFormat 1.5 that the benchmark needs.
type wfFormat struct {
	SchemaVersion string
	Workflow      struct {
		Specification struct {
			Tasks []json.RawMessage // decoded one by one, so that an error can name the task
		}
		Execution struct{ Tasks []json.RawMessage }
	}
}

// A wfTask has the fields of a task in the specification, and of its record in the execution.
type wfTask struct {
	ID                               string
	Parents, InputFiles, OutputFiles []string
	RuntimeInSeconds                 *float64
}

// readWorkflow returns the tasks in a WfFormat file.
func readWorkflow(path string) ([]recordedTask, error) {
	data, err := usertext.ReadFile(path)
	if err != nil && !filepath.IsAbs(path) {
		return nil, fmt.Errorf("%w; go test runs in the package's directory, so give an absolute path", err)
	}
	if err != nil {
		return nil, err
	}
	tasks, err := parseWorkflow(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return tasks, nil
}

func parseWorkflow(data []byte) ([]recordedTask, error) {
	var file wfFormat
	if err := json.Unmarshal(data, &file); err != nil {
		return nil, fmt.Errorf("not a WfFormat file: %w", err)
	}
	if file.SchemaVersion != "1.5" {
		return nil, fmt.Errorf(`schemaVersion is %q, but only "1.5" is supported; convert the file`, file.SchemaVersion)
	}
	specified, index, err := decodeTasks("workflow.specification.tasks", file.Workflow.Specification.Tasks)
	if err != nil {
		return nil, err
	}
	if len(specified) == 0 {
		return nil, errors.New("workflow.specification.tasks is empty")
	}
	executed, executedIndex, err := decodeTasks("workflow.execution.tasks", file.Workflow.Execution.Tasks)
	if err != nil {
		return nil, err
	}

	tasks := make([]recordedTask, len(specified))
	for i, task := range specified {
		if j, ok := executedIndex[task.ID]; ok {
			task.RuntimeInSeconds = executed[j].RuntimeInSeconds
		}
		tasks[i], err = task.convert(index)
		if err != nil {
			return nil, fmt.Errorf("task %q: %w", task.ID, err)
		}
	}
	if !slices.ContainsFunc(tasks, func(task recordedTask) bool { return len(task.Inputs)+len(task.Outputs) > 0 }) {
		return nil, errors.New("no task has inputFiles or outputFiles, so there is nothing to lock")
	}
	return tasks, checkAcyclic(tasks)
}

// decodeTasks decodes the list with the given path, and returns the index of each ID in it.
func decodeTasks(path string, list []json.RawMessage) (tasks []wfTask, index map[string]int, err error) {
	tasks = make([]wfTask, len(list))
	index = make(map[string]int)
	for i, text := range list {
		task := &tasks[i]
		err := json.Unmarshal(text, task) // sets the other fields even if one has the wrong type
		if _, repeated := index[task.ID]; err == nil && (repeated || task.ID == "") {
			err = errors.New("each task needs an id of its own")
		}
		if err != nil {
			return nil, nil, fmt.Errorf("task %q, element %d of %s: %w", task.ID, i, path, err)
		}
		index[task.ID] = i
	}
	return tasks, index, nil
}

func (t *wfTask) convert(index map[string]int) (recordedTask, error) {
	seconds := t.RuntimeInSeconds
	if seconds == nil || *seconds < 0 || *seconds > maxRuntime.Seconds() {
		return recordedTask{}, errors.New("workflow.execution.tasks must give it a runtimeInSeconds between 0 and a year")
	}
	if t.Parents == nil {
		return recordedTask{}, errors.New("it has no list of parents; write [] if it has none")
	}
	task := recordedTask{ID: t.ID, Work: time.Duration(*seconds * float64(time.Second))}
	for _, parent := range distinct(t.Parents) {
		i, ok := index[parent]
		if !ok {
			return recordedTask{}, fmt.Errorf("its parent %q is not the id of any task", parent)
		}
		task.Parents = append(task.Parents, i)
	}

	// A file that the task both reads and writes needs the exclusive lock.
	task.Outputs = distinct(t.OutputFiles)
	task.Inputs = slices.DeleteFunc(distinct(t.InputFiles), func(file string) bool {
		_, isOutput := slices.BinarySearch(task.Outputs, file)
		return isOutput
	})
	return task, nil
}

func distinct(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

// checkAcyclic returns an error if a task is its own ancestor.
func checkAcyclic(tasks []recordedTask) error {
	started := make([]bool, len(tasks))
	finished := make([]bool, len(tasks))
	var visit func(i int) error
	visit = func(i int) error {
		if finished[i] {
			return nil
		}
		if started[i] {
			return fmt.Errorf("task %q is its own ancestor, so it can never start; remove a parent", tasks[i].ID)
		}
		started[i] = true
		for _, parent := range tasks[i].Parents {
			if err := visit(parent); err != nil {
				return err
			}
		}
		finished[i] = true
		return nil
	}
	for i := range tasks {
		if err := visit(i); err != nil {
			return err
		}
	}
	return nil
}

const exampleWorkflow = `{"schemaVersion": "1.5", "workflow": {
	"specification": {"tasks": [
		{"id": "merge", "parents": ["split"], "inputFiles": ["part", "sum", "part"], "outputFiles": ["sum"]},
		{"id": "split", "parents": [], "outputFiles": ["part"]}]},
	"execution": {"tasks": [{"id": "split", "runtimeInSeconds": 1.5}, {"id": "merge", "runtimeInSeconds": 0}]}}}`

func TestParseWorkflow(t *testing.T) {
	tasks, err := parseWorkflow([]byte(exampleWorkflow))
	const want = "[{merge [1] [part] [sum] 0s} {split [] [] [part] 1.5s}]"
	if got := fmt.Sprint(tasks); got != want || err != nil {
		t.Errorf("got %s and error %v, want %s", got, err, want)
	}
}

func TestWorkflowWithByteOrderMark(t *testing.T) {
	for name, data := range texttest.WindowsForms(exampleWorkflow) {
		path := filepath.Join(t.TempDir(), "workflow.json")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if tasks, err := readWorkflow(path); len(tasks) != 2 || err != nil {
			t.Errorf("%s: got %v and error %v, want two tasks", name, tasks, err)
		}
	}
}

func TestBadWorkflowGetsAnErrorWithTheTask(t *testing.T) {
	for _, test := range []struct{ old, new, want string }{
		{`{"schemaVersion"`, `[{"schemaVersion"`, "not a WfFormat file"},
		{`"1.5"`, `"1.4"`, `schemaVersion is "1.4"`},
		{`"specification"`, `"other"`, "tasks is empty"},
		{`["split"]`, `["spilt"]`, `task "merge": its parent "spilt"`},
		{`["split"]`, `"split"`, `task "merge", element 0 of workflow.specification.tasks: json`},
		{`"parents": []`, `"parents": ["merge"]`, `task "merge" is its own ancestor`},
		{`"id": "split", "parents"`, `"id": "merge", "parents"`, `task "merge", element 1`},
		{`"id": "split", "runtime`, `"id": "other", "runtime`, `task "split": workflow.execution.tasks must`},
		{`"parents": []`, `"children": ["merge"]`, `task "split": it has no list of parents`},
		{`Files"`, `s"`, "no task has inputFiles or outputFiles"},
		{`: 1.5}`, `: -1}`, `task "split": workflow.execution.tasks must`},
		{`: 1.5}`, `: 1e30}`, `task "split": workflow.execution.tasks must`},
	} {
		_, err := parseWorkflow([]byte(strings.ReplaceAll(exampleWorkflow, test.old, test.new)))
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("with %s: got error %v, want %q", test.new, err, test.want)
		}
	}
}
