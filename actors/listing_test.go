//go:build !race

package actors_test

import (
	"cmp"
	"flag"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

var updateAPI = flag.Bool("update-api", false, "rewrite "+listingFile)

const (
	listingFile   = "testdata/api.txt"
	updateCommand = "go test ./actors -run TestAPIListing -update-api"
	listingHeader = `# The supported Go API, with the types of other packages that it exposes. For protobuf types, it
# omits the generated methods, oneof cases and enum values, which "buf breaking" checks.
# Update this file with: ` + updateCommand + "\n"
)

func TestAPIListing(t *testing.T) {
	got := listAPI(sources(t))
	if *updateAPI {
		if err := os.WriteFile(listingFile, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want := read(t, "actors/"+listingFile)
	if got != want {
		t.Errorf("the public API differs from actors/%s:\n%s%s\nIf users should have this change, run: %s",
			listingFile, linesOnlyIn(want, got, "- "), linesOnlyIn(got, want, "+ "), updateCommand)
	}
}

// linesOnlyIn returns the lines of a that b lacks, each with the prefix.
func linesOnlyIn(a, b, prefix string) string {
	var only strings.Builder
	others := slices.Collect(strings.Lines(b))
	for line := range strings.Lines(a) {
		if !slices.Contains(others, line) {
			only.WriteString(prefix + line)
		}
	}
	return only.String()
}

// A listing collects the API from the syntax of this module alone. It therefore depends neither on
// the platform nor on the versions of Go and other modules, and it compiles nothing.
type listing struct {
	decls map[string][]declaration // by full name; a type has its methods too
	seen  map[string]bool          // full names
	lines map[string][]string      // by package
}

// A declaration is an *ast.FuncDecl, *ast.TypeSpec or *ast.ValueSpec, and its file.
type declaration struct {
	source
	node    ast.Node
	keyword token.Token // unset for a function
}

func listAPI(files []source) string {
	l := listing{decls: map[string][]declaration{}, seen: map[string]bool{}, lines: map[string][]string{}}
	for _, s := range files {
		l.index(s)
	}
	for name := range l.decls {
		dir, base, _ := strings.Cut(name, ".")
		if slices.Contains(publicPackages, dir) && ast.IsExported(base) {
			l.visit(name)
		}
	}

	text := listingHeader
	for _, dir := range slices.Sorted(maps.Keys(l.lines)) {
		slices.Sort(l.lines[dir])
		text += "\n# " + dir + "\n" + strings.Join(slices.Compact(l.lines[dir]), "\n") + "\n"
	}
	return text
}

// index records the declarations of s under their full names, such as "actors/client.Lease".
func (l listing) index(s source) {
	add := func(name string, node ast.Node, keyword token.Token) {
		name = path.Dir(s.path) + "." + name
		l.decls[name] = append(l.decls[name], declaration{s, node, keyword})
	}
	for _, decl := range s.file.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			if decl.Recv == nil {
				add(decl.Name.Name, decl, 0)
			} else if decl.Name.IsExported() && !ast.IsGenerated(s.file) {
				add(types.ExprString(baseType(decl.Recv.List[0].Type)), decl, 0)
			}
		case *ast.GenDecl:
			var previous *ast.ValueSpec
			for _, spec := range decl.Specs {
				switch spec := spec.(type) {
				case *ast.TypeSpec:
					spec.Doc = cmp.Or(spec.Doc, decl.Doc)
					add(spec.Name.Name, spec, decl.Tok)
				case *ast.ValueSpec:
					if decl.Tok == token.CONST && spec.Values == nil {
						spec.Type = previous.Type
					}
					previous = spec
					for _, name := range spec.Names {
						add(name.Name, spec, decl.Tok)
					}
				}
			}
		}
	}
}

// visit lists the declaration with the given full name, and the types that it exposes.
func (l listing) visit(fullName string) {
	if l.seen[fullName] {
		return
	}
	l.seen[fullName] = true
	_, name, _ := strings.Cut(fullName, ".")
	for _, d := range l.decls[fullName] {
		if spec, ok := d.node.(*ast.TypeSpec); ok && isUnstable(spec.Doc) {
			l.add(d, name, "unstable", nil) // and so are its members
			return
		}
	}
	for _, d := range l.decls[fullName] {
		switch node := d.node.(type) {
		case *ast.ValueSpec:
			l.add(d, name, d.keyword.String(), node.Type)
		case *ast.FuncDecl:
			l.addFunc(d, name, node)
		case *ast.TypeSpec:
			l.addType(d, name, node)
			l.addMembers(d, name, node.Type)
		}
	}
}

// addFunc lists the function with the given name, or a method of the type with that name.
func (l listing) addFunc(d declaration, name string, fn *ast.FuncDecl) {
	receiver := ""
	if fn.Recv != nil {
		name += "." + fn.Name.Name
		receiver = "(" + types.ExprString(fn.Recv.List[0].Type) + ")"
	}
	if isUnstable(fn.Doc) {
		l.add(d, name, "unstable", nil)
		return
	}
	l.add(d, name, receiver, fn.Type)
}

func (l listing) addType(d declaration, name string, spec *ast.TypeSpec) {
	kind := "type"
	if spec.Assign.IsValid() {
		kind = "type ="
	}
	if !ast.IsExported(name) || strings.Contains(d.path, "/internal/") {
		// Users cannot name the type, but they can reach its exported members.
		if spec.Assign.IsValid() {
			l.follow(d, baseType(spec.Type))
		}
		return
	}
	switch spec.Type.(type) {
	case *ast.StructType:
		l.add(d, name, kind+" struct", nil)
	case *ast.InterfaceType:
		l.add(d, name, kind+" interface", nil)
	default:
		l.add(d, name, kind, spec.Type)
	}
}

// addMembers lists the fields of a struct or the methods of an interface. It follows an embedded
// type even if it is unexported, because its members are promoted.
func (l listing) addMembers(d declaration, name string, typ ast.Expr) {
	var members []*ast.Field
	switch typ := typ.(type) {
	case *ast.StructType:
		members = typ.Fields.List
	case *ast.InterfaceType:
		members = typ.Methods.List
	}
	for _, member := range members {
		if member.Names == nil {
			l.addEmbedded(d, name, member.Type)
		}
		for _, id := range member.Names {
			if isUnstable(member.Doc) {
				l.add(d, name+"."+id.Name, "unstable", nil)
			} else if id.IsExported() {
				l.add(d, name+"."+id.Name, "", member.Type)
			}
		}
	}
}

func (l listing) addEmbedded(d declaration, name string, typ ast.Expr) {
	if id, local := baseType(typ).(*ast.Ident); local && !id.IsExported() {
		l.follow(d, id)
		return
	}
	l.add(d, name, "embeds", typ)
}

// add lists one name with its kind and its type, either of which may be missing.
func (l listing) add(d declaration, name, kind string, typ ast.Expr) {
	dir := path.Dir(d.path)
	line := path.Base(dir) + "." + name + " " + kind
	if typ != nil {
		removeParameterNames(typ)
		line += " " + types.ExprString(typ)
		l.follow(d, typ)
	}
	l.lines[dir] = append(l.lines[dir], strings.Join(strings.Fields(line), " "))
}

// follow visits the types of this module that typ mentions.
func (l listing) follow(d declaration, typ ast.Expr) {
	ast.Inspect(typ, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.SelectorExpr:
			l.visit(d.plumbingName(node))
			return false
		case *ast.Ident:
			l.visit(path.Dir(d.path) + "." + node.Name)
		}
		return true
	})
}

// baseType returns typ without a pointer and without type arguments.
func baseType(typ ast.Expr) ast.Expr {
	switch typ := typ.(type) {
	case *ast.StarExpr:
		return baseType(typ.X)
	case *ast.IndexExpr:
		return typ.X
	case *ast.IndexListExpr:
		return typ.X
	}
	return typ
}

// removeParameterNames removes the names from the signatures in typ, since callers do not use them.
func removeParameterNames(typ ast.Expr) {
	unnamed := func(list *ast.FieldList) *ast.FieldList {
		result := new(ast.FieldList)
		if list == nil {
			return result
		}
		for _, field := range list.List {
			for range max(1, len(field.Names)) {
				result.List = append(result.List, &ast.Field{Type: field.Type})
			}
		}
		return result
	}
	for node := range ast.Preorder(typ) {
		if fn, ok := node.(*ast.FuncType); ok {
			fn.Params = unnamed(fn.Params)
			fn.Results = unnamed(fn.Results)
		}
	}
}
