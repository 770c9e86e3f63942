package actors_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

// TestOneEffectPerStatement checks all hand-written Go code, including tests, for the forms that
// [denseForm] describes.
func TestOneEffectPerStatement(t *testing.T) {
	positions := token.NewFileSet()
	const mode = parser.ParseComments | parser.SkipObjectResolution
	for _, name := range filesIn(t, ".", ".go") {
		file, err := parser.ParseFile(positions, name, read(t, name), mode)
		if err != nil {
			t.Fatal(err)
		}
		if ast.IsGenerated(file) {
			continue
		}
		for node := range ast.Preorder(file) {
			if advice := denseForm(node); advice != "" {
				t.Errorf("%v: %s", positions.Position(node.Pos()), advice)
			}
		}
	}
}

func TestDenseForms(t *testing.T) {
	for statement, wantDense := range map[string]bool{
		"a, b = x, y":                           true,
		"a, b := x, y":                          true,
		"var a, b = x, y":                       true,
		"a, b = f()":                            false,
		"s[i], s[j] = s[j], s[i]":               false,
		"if f(); ok {}":                         true,
		"if n++; n > 1 {}":                      true,
		"if v, err = f(); ok {}":                true,
		"switch n = f(); n {}":                  true,
		"switch f(); v.(type) {}":               true,
		"if _ = f(); ok {}":                     true,
		"if a {} else if b := f(); b {}":        true,
		"if a {} else if b {}":                  false,
		"if err := f(func() {}); err != nil {}": true,
		"for f(); ok; {}":                       true,
		"if err = f(); err != nil {}":           false,
		"if v, ok := f(); ok {}":                false,
		"for i := 0; i < n; i++ {}":             false,
		"_ = a || b && c":                       true,
		"_ = a && b || c":                       true,
		"_ = a || (b && c)":                     false,
		"if _, err = f(); err != x {}":          false,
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

// denseForm returns advice if node has one of these forms, and otherwise "":
//
//   - a tuple assignment other than a swap;
//   - a header whose first statement neither declares variables nor sets err, or has a function
//     literal;
//   - an else if that begins with a statement;
//   - an || with an unparenthesized && inside.
//
// Syntax does not show whether a call has an effect, so those are left to reviewers.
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
		next, isElseIf := n.Else.(*ast.IfStmt)
		if isElseIf && next.Init != nil {
			return "move the statement out of the else if"
		}
		return denseHeader(n.Init)
	case *ast.ForStmt:
		return denseHeader(n.Init)
	case *ast.SwitchStmt:
		return denseHeader(n.Init)
	case *ast.TypeSwitchStmt:
		return denseHeader(n.Init)
	case *ast.BinaryExpr:
		if n.Op == token.LOR && (isAnd(n.X) || isAnd(n.Y)) {
			return "name the && inside this ||, or put it in parentheses"
		}
	}
	return ""
}

// denseHeader returns advice if init does not belong in a header.
func denseHeader(init ast.Stmt) string {
	const advice = "move the statement out of the header"
	if init == nil {
		return ""
	}
	assignment, ok := init.(*ast.AssignStmt)
	if !ok {
		return advice
	}
	for node := range ast.Preorder(init) {
		if _, ok := node.(*ast.FuncLit); ok {
			return advice
		}
	}
	if assignment.Tok == token.DEFINE {
		return ""
	}
	isBlank := func(name string) bool { return name == "_" }
	assigned := slices.DeleteFunc(sortedTexts(assignment.Lhs), isBlank)
	if !slices.Equal(assigned, []string{"err"}) {
		return advice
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
