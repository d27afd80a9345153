"""Prints the public API of the `naru_client` in the given folder, with one line for each promise."""

import dataclasses
import inspect
import sys

sys.path.insert(0, sys.argv[1])
import naru_client


def print_parameters(name, function):
    parameters = inspect.signature(function).parameters.values()
    print(name, "is async" if inspect.iscoroutinefunction(function) else "is not async")
    for index, parameter in enumerate(parameters):
        if parameter.kind <= parameter.POSITIONAL_OR_KEYWORD:
            print(name, "takes", parameter.name, "at position", index)
        elif parameter.kind == parameter.KEYWORD_ONLY:
            print(name, "takes", parameter.name)
        if isinstance(parameter.default, (str, int, float, type(None))):
            print(name, "defaults", parameter.name, "to", repr(parameter.default))
    variadic = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    print(name, "requires", [p.name for p in parameters if p.default is p.empty and p.kind not in variadic])


for export in naru_client.__all__:
    value = getattr(naru_client, export)
    for base in value.__mro__:
        if base.__name__ in naru_client.__all__ or base.__module__ == "builtins":
            print(export, "is a", base.__name__)
    for field in dataclasses.fields(value) if dataclasses.is_dataclass(value) else []:
        if not field.name.startswith("_"):
            print(export, "has", field.name)
    for name, member in inspect.getmembers(value):
        is_function = inspect.isfunction(member)
        if not name.startswith("_") or (is_function and name.endswith("__")):
            print(export, "has", name)
            if is_function:
                print_parameters(f"{export}.{name}", member)
