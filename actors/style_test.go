package actors_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"slices"
	"testing"
)

// TestOneEffectPerStatement checks all hand-written Go code, including tests, for the forms that
// [denseForm] describes.
func TestOneEffectPerStatement(t *testing.T) {
	positions := token.NewFileSet()
	err := fs.WalkDir(repository, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" {
			return err
		}
		file, err := parser.ParseFile(positions, name, read(t, name), parser.ParseComments|parser.SkipObjectResolution)
		if err != nil || ast.IsGenerated(file) {
			return err
		}
		for node := range ast.Preorder(file) {
			if advice := denseForm(node); advice != "" {
				t.Errorf("%v: %s", positions.Position(node.Pos()), advice)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestDenseForms(t *testing.T) {
	for statement, wantDense := range map[string]bool{
		"a, b = x, y":                  true,
		"a, b := x, y":                 true,
		"var a, b = x, y":              true,
		"a, b = f()":                   false,
		"s[i], s[j] = s[j], s[i]":      false,
		"if f(); ok {}":                true,
		"if n++; n > 1 {}":             true,
		"if v, err = f(); ok {}":       true,
		"switch n = f(); n {}":         true,
		"for f(); ok; {}":              true,
		"if err = f(); err != nil {}":  false,
		"if v, ok := f(); ok {}":       false,
		"for i := 0; i < n; i++ {}":    false,
		"_ = a || b && c":              true,
		"_ = a && b || c":              true,
		"_ = a || (b && c)":            false,
		"if _, err = f(); err != x {}": false,
	} {
		expr, err := parser.ParseExpr("func() { " + statement + " }")
		if err != nil {
			t.Fatal(err)
		}
		dense := false
		for node := range ast.Preorder(expr) {
			if denseForm(node) != "" {
				dense = true
			}
		}
		if dense != wantDense {
			t.Errorf("%s: dense = %v, want %v", statement, dense, wantDense)
		}
	}
}

// denseForm returns advice if node is a tuple assignment other than a swap, a statement whose
// header changes state, or an || with an unparenthesized && inside. Otherwise it returns "".
func denseForm(node ast.Node) string {
	switch n := node.(type) {
	case *ast.AssignStmt:
		if len(n.Rhs) > 1 && !isSwap(n) {
			return "write one assignment per statement"
		}
	case *ast.ValueSpec:
		if len(n.Values) > 1 {
			return "declare one value per line"
		}
	case *ast.IfStmt:
		return denseHeader(n.Init)
	case *ast.ForStmt:
		return denseHeader(n.Init)
	case *ast.SwitchStmt:
		return denseHeader(n.Init)
	case *ast.BinaryExpr:
		if n.Op == token.LOR && (isAnd(n.X) || isAnd(n.Y)) {
			return "name the && inside this ||, or put it in parentheses"
		}
	}
	return ""
}

// denseHeader returns advice unless init is absent, declares variables or only sets err.
func denseHeader(init ast.Stmt) string {
	const advice = "move the statement out of the header"
	if init == nil {
		return ""
	}
	assignment, ok := init.(*ast.AssignStmt)
	if !ok {
		return advice
	}
	if assignment.Tok == token.DEFINE {
		return ""
	}
	for _, name := range sortedTexts(assignment.Lhs) {
		if name != "err" && name != "_" {
			return advice
		}
	}
	return ""
}

func isSwap(s *ast.AssignStmt) bool {
	return s.Tok == token.ASSIGN && slices.Equal(sortedTexts(s.Lhs), sortedTexts(s.Rhs))
}

func isAnd(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

func sortedTexts(expressions []ast.Expr) []string {
	var texts []string
	for _, e := range expressions {
		texts = append(texts, types.ExprString(e))
	}
	slices.Sort(texts)
	return texts
}
