"""The command line."""

import argparse
import os
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor, as_completed
from contextlib import contextmanager
from pathlib import Path

from .baseline import prepare_baseline
from .comparison import ROUTES, ComparisonSettings, compare_project
from .exercise.selftest import run_selftest
from .findings import ProjectResult
from .migration_route import apply_migrations
from .network import isolate_network
from .node import NodeError, start_node
from .postgres import PostgresTemplate, create_template
from .project import SupabaseProject
from .summary import describe_policy_coverage, describe_route, format_summary, write_project_result


def parse_arguments() -> argparse.Namespace:
    def parse_path(text: str) -> Path:
        return Path(text).absolute()

    parser = argparse.ArgumentParser(
        prog="python -m supabase_projects",
        description="Compare Supabase projects on PostgreSQL and on AeroDB.",
    )
    add = parser.add_argument
    add("projects", nargs="*", type=parse_path, help="directories that have supabase/migrations")
    add("--aerodb", type=parse_path, help="the binary to test (default: only record baselines)")
    add("--postgres", type=parse_path, required=True, help="the bin directory of PostgreSQL 18")
    add("--output", type=parse_path, default="runs/projects", help="the directory for results")
    add("--cache", type=parse_path, help="the directory for baselines (default: OUTPUT/cache)")
    add("--route", choices=ROUTES, help="compare only this route")
    add("--jobs", type=int, default=os.cpu_count(), help="the number of concurrent projects")
    add("--self-test", action="store_true", help="check that planted differences are detected")
    arguments = parser.parse_args()
    if not arguments.projects and not arguments.self_test:
        parser.error("specify at least one project, or --self-test")
    if arguments.self_test and not arguments.aerodb:
        parser.error("--self-test needs --aerodb")
    for root in arguments.projects:
        if not SupabaseProject(root / "supabase").list_migrations():
            parser.error(f"{root} has no supabase/migrations/*.sql")
    if len({root.name for root in arguments.projects}) < len(arguments.projects):
        parser.error("the project directories must have distinct names")
    return arguments


def compare_projects(settings: ComparisonSettings, arguments: argparse.Namespace) -> bool:
    started = time.time()
    arguments.output.mkdir(parents=True, exist_ok=True)
    projects = [SupabaseProject(root / "supabase") for root in arguments.projects]
    # Small projects start first, so that the summary is useful early.
    projects.sort(key=lambda it: sum(file.stat().st_size for file in it.list_migrations()))
    results = []
    summary = arguments.output / "summary.md"
    heading = (
        f"# {time.strftime('%F %T', time.localtime(started))}, {settings.binary.name} of "
        f"{time.strftime('%F %T', time.localtime(settings.binary.stat().st_mtime))}"
    )
    # With a network for each worker, nodes cannot compete for ports.
    with ProcessPoolExecutor(arguments.jobs, initializer=isolate_network) as pool:
        for future in as_completed(pool.submit(compare_project, settings, it) for it in projects):
            results.append(result := future.result())
            write_project_result(result, arguments.output)
            results.sort(key=lambda result: result.name)
            progress = f"{len(results)} of {len(projects)} done in {time.time() - started:.0f} s"
            summary.write_text(format_summary(f"{heading}: {progress}", results, arguments.output))
            routes = [f"{name}: {describe_route(route)}" for name, route in result.routes.items()]
            print(result.name, *routes, sep="; ", flush=True)
    passed = sum(result.has_passed for result in results)
    print(describe_policy_coverage(results))
    print(f"{passed} of {len(results)} projects show no difference; see {summary}")
    return passed == len(results)


def record_baselines(template: PostgresTemplate, cache: Path, roots: list[Path]) -> None:
    results = []
    for root in roots:
        baseline = prepare_baseline(SupabaseProject(root / "supabase"), template, cache / root.name)
        recording = baseline.load_recording()
        results.append(ProjectResult(root.name, recording.coverage))
        requests = len(recording.steps)
        print(f"{root.name}: {requests} requests; {recording.coverage.describe()}", flush=True)
    print(describe_policy_coverage(results))


def run_self_test(settings: ComparisonSettings) -> bool:
    @contextmanager
    def load_postgres(supabase_dir: Path) -> Iterator[str]:
        with settings.template.start_copy() as server:
            server.load_project(SupabaseProject(supabase_dir))
            yield server.make_dsn()

    @contextmanager
    def load_aerodb(supabase_dir: Path) -> Iterator[tuple[str, str]]:
        project = SupabaseProject(supabase_dir)
        with start_node(settings.binary) as node:
            if failure := apply_migrations(node, project, project.seed.exists()):
                raise NodeError(failure.detail)
            yield node.url, node.service_key

    return run_selftest(load_postgres, load_aerodb)


def main() -> int:
    arguments = parse_arguments()
    isolate_network()
    with create_template(arguments.postgres) as template:
        cache = arguments.cache or arguments.output / "cache"
        if not arguments.aerodb:
            record_baselines(template, cache, arguments.projects)
            return 0
        settings = ComparisonSettings(
            binary=arguments.aerodb,
            template=template,
            cache=cache,
            routes=(arguments.route,) if arguments.route else ROUTES,
        )
        if arguments.self_test:
            return 0 if run_self_test(settings) else 1
        return 0 if compare_projects(settings, arguments) else 1


if __name__ == "__main__":
    sys.exit(main())
