"""The layers in pyproject.toml order the packages. This covers the modules inside them."""

from graphlib import TopologicalSorter

import grimp
import pytest


@pytest.mark.parametrize("package", ["strongbox", "strongbox_messages"])
def test_no_module_imports_itself_through_others(package):
    """Imports inside functions, and those only for types, count too."""
    graph = grimp.build_graph(package, cache_dir=None)
    imports = {name: graph.find_modules_directly_imported_by(name) for name in graph.modules}
    TopologicalSorter(imports).prepare()
