// The form that installs a catalog entry, or upgrades a stack that was installed from one.

import { SearchX } from "lucide-react";
import { useState, type FormEvent } from "react";
import { useNavigate, useParams } from "react-router";
import { api, ApiError } from "../../api/client";
import { useApi } from "../../api/query";
import { useCan } from "../../api/session";
import type { CatalogQuestion, CatalogStack, CatalogVersion, StackApplied } from "../../api/types";
import { FormDialog, useTask } from "../../components/Action";
import { Button } from "../../components/Button";
import { Checkbox, Input, Select } from "../../components/Field";
import { Card, Facts, Page } from "../../components/Page";
import { Empty, ErrorNotice, Loaded, Notice } from "../../components/States";
import { path, useParam } from "../../util/url";
import { OutdatedPlan, Plan } from "../../widgets/Plan";
import { QuestionField } from "./QuestionField";

/** What the user has entered. It outlives the form, which is replaced when another version is chosen. */
interface Entered {
  stack: string;
  answers: Record<string, string>;
  keepsOld: boolean;
  prunes: boolean;
}

interface FormProps {
  shown: CatalogVersion;
  installed?: CatalogStack;
  entered: Entered;
  onEnter: (change: Partial<Entered>) => void;
  onVersion: (version: string) => void;
}

/** The error without the field errors that are shown at their questions. */
function remainder(error: Error | null, questions: CatalogQuestion[]): Error | null {
  if (!(error instanceof ApiError) || error.errors.length === 0) return error;
  const others = error.errors.filter(({ field }) => !questions.some(({ variable }) => field === `answers.${variable}`));
  return others.length > 0
    ? new ApiError(error.status, error.message, others)
    : new Error("Correct the marked answers.");
}

function EntryForm({ shown: { entry, version, questions }, installed, entered, onEnter, onVersion }: FormProps) {
  const navigate = useNavigate();
  const canDeploy = useCan()("deploy", "*");
  const review = useTask();
  const [reviewed, setReviewed] = useState<{ entered: Entered; plan: StackApplied } | null>(null);
  // The form stays editable while the server makes the plan.
  const plan = reviewed?.entered === entered ? reviewed.plan : null;
  const { stack } = entered;
  const valueOf = ({ variable, default: preset }: CatalogQuestion) => {
    const stored = installed?.answers[variable];
    return entered.answers[variable] ?? (stored === undefined ? preset : stored);
  };
  // The server fills in defaults and stored answers, so only what the user changed is sent.
  const answers = Object.fromEntries(
    Object.entries(entered.answers).filter(([name]) => questions.some(({ variable }) => variable === name)),
  );
  const submit = (mode: { dry_run: true } | { check_plan?: string | null }) =>
    installed
      ? api.post<StackApplied>(path`/v1/stacks/${stack}/upgrade`, {
          version,
          answers,
          ...mode,
          keep_old: entered.keepsOld,
          prune: entered.prunes,
        })
      : api.post<StackApplied>(path`/v1/stacks/${stack}/install`, {
          entry: `${entry.catalog}/${entry.name}`,
          version,
          answers,
          ...mode,
        });
  const onSubmit = (event: FormEvent) => {
    event.preventDefault();
    setReviewed(null);
    void review.run(async () => setReviewed({ entered, plan: await submit({ dry_run: true }) }));
  };
  const apply = async () => {
    await submit({ check_plan: plan?.plan_digest });
    void navigate(path`/stacks/${stack}`);
  };
  const fieldErrors = review.error instanceof ApiError ? review.error.errors : [];
  const versions = installed ? [installed.version, ...installed.upgrades] : entry.versions;
  const verb = installed ? "Upgrade" : "Install";
  return (
    <Card title={verb}>
      <form className="column" onSubmit={onSubmit}>
        {installed?.is_modified && (
          <Notice tone="warn">
            The stack was changed after it was installed. An upgrade overwrites those changes.
          </Notice>
        )}
        <div className="questions">
          <Input
            label="Stack name"
            required
            readOnly={Boolean(installed)}
            value={stack}
            onChange={(event) => onEnter({ stack: event.target.value })}
          />
          <Select
            label="Version"
            options={[...versions].reverse()}
            value={version}
            hint={installed && `Version ${installed.version} is installed.`}
            onChange={(event) => onVersion(event.target.value)}
          />
          {questions.map((question) => (
            <QuestionField
              key={question.variable}
              question={question}
              value={valueOf(question)}
              error={fieldErrors.find(({ field }) => field === `answers.${question.variable}`)?.message}
              onChange={(value) => onEnter({ answers: { ...entered.answers, [question.variable]: value } })}
            />
          ))}
        </div>
        {installed && (
          <>
            <Checkbox
              label="Keep the old containers until I confirm the upgrade"
              checked={entered.keepsOld}
              onChange={(event) => onEnter({ keepsOld: event.target.checked })}
            />
            <Checkbox
              label="Remove services that this version does not have"
              checked={entered.prunes}
              onChange={(event) => onEnter({ prunes: event.target.checked })}
            />
          </>
        )}
        <ErrorNotice error={remainder(review.error, questions)} />
        {reviewed && !plan && <OutdatedPlan />}
        <div className="row">
          {canDeploy ? (
            <Button type="submit" variant="primary" busy={review.isBusy}>
              Review and {verb.toLowerCase()}
            </Button>
          ) : (
            <small>Your role does not allow deployments.</small>
          )}
        </div>
      </form>
      {plan && (
        <FormDialog
          wide
          title={`${verb} ${stack}`}
          submit={verb}
          done={`Deploying ${stack}`}
          run={apply}
          onClose={() => setReviewed(null)}
        >
          <Plan plan={plan} />
        </FormDialog>
      )}
    </Card>
  );
}

function About({ shown: { entry, readme } }: { shown: CatalogVersion }) {
  const facts = {
    Repository: entry.catalog,
    Category: entry.category,
    Maintainer: entry.maintainer,
    License: entry.license,
    Project: /^https?:\/\//.test(entry.project_url) && (
      <a href={entry.project_url} target="_blank" rel="noreferrer">
        {entry.project_url}
      </a>
    ),
  };
  return (
    <div className="column">
      <Card title="About">
        <Facts facts={facts} />
      </Card>
      {readme && (
        <Card title="README" flush>
          <pre className="readme card-body" tabIndex={0}>
            {readme}
          </pre>
        </Card>
      )}
    </div>
  );
}

function Entry({ catalog, name, installed }: { catalog: string; name: string; installed?: CatalogStack }) {
  const newest = installed && (installed.upgrades.at(-1) ?? installed.version);
  const [version, setVersion] = useParam("version", newest);
  const read = useApi<CatalogVersion>(path`/v1/catalog-entries/${catalog}/${name}`, {
    params: { version },
    once: true,
  });
  const [entered, setEntered] = useState<Entered>({
    stack: installed?.stack ?? name.toLowerCase().replace(/[^a-z0-9]+/g, "-"),
    answers: {},
    keepsOld: false,
    prunes: false,
  });
  const title = read.data?.entry.title || name;
  return (
    <Page
      title={installed ? `Upgrade ${installed.stack}` : title}
      parents={[["Catalog", "/catalog"]]}
      description={read.data?.entry.description}
    >
      <Loaded read={read}>
        {(shown) => (
          <div className="split">
            <EntryForm
              {...{ shown, installed, entered }}
              onEnter={(change) => setEntered({ ...entered, ...change })}
              onVersion={setVersion}
            />
            <About shown={shown} />
          </div>
        )}
      </Loaded>
    </Page>
  );
}

export function InstallPage() {
  const { catalog = "", entry = "" } = useParams();
  return <Entry key={`${catalog}/${entry}`} catalog={catalog} name={entry} />;
}

export function UpgradePage() {
  const { stack } = useParams();
  return (
    <Loaded read={useApi<CatalogStack[]>("/v1/catalog-stacks", { once: true })}>
      {(all) => {
        const installed = all.find((candidate) => candidate.stack === stack);
        if (!installed) return <Empty icon={SearchX} title={`No stack named ${stack} was installed from a catalog`} />;
        return <Entry key={stack} catalog={installed.catalog} name={installed.entry} installed={installed} />;
      }}
    </Loaded>
  );
}
